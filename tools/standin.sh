#!/usr/bin/env bash
# standin.sh NAME: imports into Docker, under that name, a stand-in for the base image
# of the Dockerfile's builder, made of this machine's Go, a static busybox, its
# certificates, its compiled packages and the modules that go.mod names. For machines
# that can pull no image; what it builds is what the Dockerfile says.
set -euo pipefail
name=$1
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
goroot=$(go env GOROOT) modules=$(go env GOMODCACHE)/cache/download

go mod download
mkdir -p "$root"/{bin,etc/ssl/certs,usr/local,tmp,root,modules,compiled}
chmod 1777 "$root/tmp"
cp "$(command -v busybox)" "$root/bin/busybox"
"$root/bin/busybox" --install -s "$root/bin" && for link in "$root"/bin/*; do [ -L "$link" ] && ln -sf busybox "$link"; done
cp -L /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/" 2>/dev/null || : >"$root/etc/ssl/certs/ca-certificates.crt"
echo 'root:x:0:0::/root:/bin/sh' >"$root/etc/passwd"

# As a proxy in files: the modules that are built with, and the go.mod of each that
# was ever looked at, which the choice of versions reads.
go list -m all >/dev/null
{
	(cd "$modules" && find . -name '*.mod')
	go mod download -json | awk -F'"' '/"(Info|Zip)":/ { print $4 }' | sed "s|^$modules/|./|"
} | tar -C "$modules" -c -T - | tar -C "$root/modules" -x

cp -r "$goroot" "$root/usr/local/go"
rm -rf "$root"/usr/local/go/{test,doc,api}

# This machine's compiled packages, so that the three builds in containers need not compile them again.
# A file ID-d holds a package, and the small files that name its ID are the index.
for arch in amd64 arm64; do
	CGO_ENABLED=0 GOARCH=$arch go list -trimpath -deps -export -f '{{.Export}}' edgecdn/cmd/edge edgecdn/cmd/origin
done | grep -o '../[^/]*-d$' >"$root/tmp/packages"
(
	cd "$(go env GOCACHE)"
	grep -rlF --include '*-a' -f <(cut -c4-67 "$root/tmp/packages") . | cat - "$root/tmp/packages" | tar -c -T -
) | tar -C "$root/compiled" -x

tar -C "$root" -c . | docker import \
	--change 'ENV PATH=/usr/local/go/bin:/bin' --change 'ENV HOME=/root' --change 'ENV GOTOOLCHAIN=local' \
	--change 'ENV GOPROXY=file:///modules' --change 'ENV GONOSUMDB=*' \
	--change 'ENV GOCACHE=/compiled' --change "ENV GOFLAGS=\"-p=2 $(go env GOFLAGS)\"" - "$name"
