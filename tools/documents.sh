#!/usr/bin/env bash
# documents.sh DIR: copies to DIR what README.md and docs/ point at, for tarballs and packages.
set -euo pipefail
to=$1
cd "$(dirname "$0")/.."
mkdir -p "$to"
cp -r README.md ARCHITECTURE.md CONTRIBUTING.md SECURITY.md LICENSE NOTICE docs deploy "$to/"
cp -r --parents config/edge.schema.json config/testdata/every-key.yaml server/h1/strict.md node/testdata/recorded "$to/"
rm -rf "$to/deploy/test" "$to/deploy/package"
chmod -R u=rwX,go=rX "$to"
