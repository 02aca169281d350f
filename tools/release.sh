#!/usr/bin/env bash
# release.sh GO VERSION DIR: writes a release to the new directory DIR: tarballs, packages, the image,
# the list of components and SHA256SUMS. The same source, Go and CA certificates give the same bytes.
set -euo pipefail
go=$1 version=$2 dist=$(realpath -m "$3")
cd "$(dirname "$0")/.."
if [ -e "$dist" ]; then
	echo "$dist exists: remove it first" >&2
	exit 1
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
umask 022
export LC_ALL=C SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || echo 0)}
name=edge-$version out=$work/out

tools/dist.sh "$go" "$version" "$out" >/dev/null
tools/package.sh "$go" "$version" "$out" >/dev/null
binaries=()
for arch in ${ARCHES:-amd64 arm64}; do
	mkdir "$work/$arch"
	tar -C "$work/$arch" --strip-components=1 -xzf "$out/$name-linux-$arch.tar.gz" "$name/edge"
	binaries+=("$work/$arch/edge")
done
tools/image.sh "$go" "$version" "edge:${version//+/-}" "$out/$name.oci.tar" "${binaries[@]}"
{
	"$go" version -m "${binaries[@]}" | sed "s|^$work/||"
	echo "ca-certificates.crt: sha256 $(sha256sum <"${CA_BUNDLE:-/etc/ssl/certs/ca-certificates.crt}" | cut -d' ' -f1)"
} >"$out/$name-components.txt"
(cd "$out" && sha256sum -- *) >"$work/SHA256SUMS"

mkdir -p "$dist"
mv "$out"/* "$work/SHA256SUMS" "$dist"
cat "$dist/SHA256SUMS"
