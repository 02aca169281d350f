#!/usr/bin/env bash
# image.sh GO VERSION NAME FILE BINARY...: writes the image NAME, such as edge:1, of static binaries
# for one or more architectures to FILE. docker load and ctr images import read it.
set -euo pipefail
go=$1 version=$2 name=$3
mapfile -t paths < <(realpath -m -- "${@:4}")
exec "$go" -C "$(dirname "$0")" run ./image -version "$version" -tag "$name" -time "${SOURCE_DATE_EPOCH:-0}" \
	${CA_BUNDLE:+-certificates "$(realpath "$CA_BUNDLE")"} -output "${paths[@]}"
