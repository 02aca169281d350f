#!/usr/bin/env bash
# install.sh EDGE PREFIX [DESTDIR]: installs the program EDGE with its unit, manual, completion,
# documents and a first configuration, as packages do. An existing edge.yaml is kept.
set -euo pipefail
edge=$(realpath "$1") prefix=${2%/} dest=${3:-}
cd "$(dirname "$0")/.."

# Only a system prefix uses /etc, and an installation that already does so.
etc=$prefix/etc
case $prefix in /usr | /usr/local) etc=/etc ;; esac
if grep -qs ' /etc/edge/edge.yaml' "$dest$prefix/lib/systemd/system/edge.service"; then etc=/etc; fi

put() { install -D -m 644 "$1" "$dest$2"; }
# Installs a file and adapts the paths in it.
placed() {
	install -d "$dest$(dirname "$2")"
	sed -e "s|/usr/local/|$prefix/|g" -e "s|/usr/share/edge|$prefix/share/edge|g" -e "s| /etc/edge| $etc/edge|g" \
		-e "s|\$schema=\.\./config/|\$schema=$prefix/share/doc/edge/config/|" "$1" >"$dest$2"
	chmod 644 "$dest$2"
}

install -D -m 755 "$edge" "$dest$prefix/bin/edge"
for unit in edge.service edge-http.socket edge-https.socket; do
	placed deploy/systemd/$unit "$prefix/lib/systemd/system/$unit"
done
put deploy/systemd/edge.sysusers "$prefix/lib/sysusers.d/edge.conf"
put deploy/systemd/90-edge.conf "$prefix/lib/sysctl.d/90-edge.conf"
put deploy/edge.logrotate "$etc/logrotate.d/edge"
put deploy/welcome/index.html "$prefix/share/edge/welcome/index.html"
[ -e "$dest$etc/edge/edge.yaml" ] || placed deploy/edge.yaml "$etc/edge/edge.yaml"
# By this copy edge init recognizes an unmodified configuration.
placed deploy/edge.yaml "$prefix/share/edge/edge.yaml"

# A cross-compiled binary cannot run here to print its manual.
writer=${EDGE_NATIVE:-$edge}
install -d "$dest$prefix/share/man/man1"
"$writer" manual | gzip -n9 >"$dest$prefix/share/man/man1/edge.1.gz"
while read -r shell file; do
	install -d "$dest$prefix/share/$(dirname "$file")"
	"$writer" completion "$shell" >"$dest$prefix/share/$file"
done <<-'END'
	bash bash-completion/completions/edge
	zsh zsh/site-functions/_edge
	fish fish/vendor_completions.d/edge.fish
END

doc=$prefix/share/doc/edge
tools/documents.sh "$dest$doc"
