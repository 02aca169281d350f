#!/usr/bin/env bash
# setup.sh test|full|release|kubernetes|bench: installs the Debian packages that tests or benchmarks
# need, if permitted. Otherwise it lists the tests that will be skipped.
set -euo pipefail

# Columns: required command or file, its package, what is skipped without it.
test_needs='shellcheck shellcheck the check of shell scripts
curl curl end-to-end tests with curl
zstd zstd decoding of dictionary compression by zstd
chromium chromium end-to-end tests in a browser
h2load nghttp2-client end-to-end tests and load over HTTP/2 with nghttp2
gtlsclient ngtcp2-client end-to-end tests over HTTP/3 with ngtcp2
nginx nginx-light end-to-end tests with nginx as the origin
ip iproute2 end-to-end tests between several hosts
delv bind9-dnsutils validation of signed answers by delv
dig bind9-dnsutils end-to-end tests with dig
kdig knot-dnsutils end-to-end tests with kdig
unbound unbound validation of signed answers by a resolver
apt-ftparchive apt-utils the test of an apt repository
gpg gpg the test of an apt repository
gpg-agent gpg-agent the test of an apt repository
systemd-analyze systemd tests of the systemd units'
full_needs='gcc gcc the race detector
sshd openssh-server tests with ssh
apache2 apache2-bin tests with Apache as the origin
rsync rsync the test of the routine tasks
iptables iptables tests with a firewall'
release_needs='dockerd docker.io tests of the images
docker-compose docker-compose tests of the compose file
busybox busybox-static tests of the images
ansible-playbook ansible-core the test of the Ansible playbook
debootstrap debootstrap tests of the packages
swaks swaks layer 4 tests with mail
aiosmtpd python3-aiosmtpd layer 4 tests with mail
mosquitto mosquitto layer 4 tests with MQTT
mosquitto_pub mosquitto-clients layer 4 tests with MQTT
redis-server redis-server layer 4 tests with Redis
pg_ctlcluster postgresql layer 4 tests with PostgreSQL
dnsperf dnsperf layer 4 tests with DNS
iperf3 iperf3 layer 4 tests with iperf3
gtlsserver ngtcp2-server layer 4 tests with QUIC
java default-jre-headless the test with Tomcat as the origin
/usr/share/tomcat10/bin/catalina.sh tomcat10-common the test with Tomcat as the origin
qemu-aarch64 qemu-user the test of the arm64 binary
dnf dnf the test of an RPM repository
createrepo_c createrepo-c the test of an RPM repository
rpm rpm tests of the packages
promtool prometheus tests of the alert rules and dashboards
/usr/lib/python3/dist-packages/grpc python3-grpcio tests with the gRPC of Python
/usr/lib/python3/dist-packages/websockets python3-websockets tests with the WebSockets of Python
/usr/lib/nginx/modules/ngx_http_modsecurity_module.so libnginx-mod-http-modsecurity the test of a WAF
/usr/share/modsecurity-crs/rules modsecurity-crs the test of a WAF
zsync zsync the test of updates with zsync'
kubernetes_needs='containerd containerd tests on Kubernetes
runc runc tests on Kubernetes
/usr/lib/cni/bridge containernetworking-plugins tests on Kubernetes
conntrack conntrack tests on Kubernetes
xtables-legacy-multi iptables tests on Kubernetes
ip iproute2 tests on Kubernetes
busybox busybox-static tests on Kubernetes
skopeo skopeo tests on Kubernetes'
bench_needs='nginx nginx-light the comparison with nginx
haproxy haproxy the comparison with HAProxy
/usr/lib/nginx/modules/ngx_stream_module.so libnginx-mod-stream the layer 4 comparison with nginx
traffic_server trafficserver the comparison with Traffic Server
varnishd varnish the comparison with Varnish
hitch hitch the comparison with Varnish
h2o h2o the comparison with h2o
gtlsserver ngtcp2-server the comparison with ngtcp2
ip iproute2 the emulated network
chromium chromium the times of page loads
wrk wrk load over HTTP/1.1
h2load nghttp2-client load over HTTP/2
dnsperf dnsperf load over DNS
gdnsd gdnsd the comparison with gdnsd'

case "${1:-}" in
test) needs=$test_needs ;;
full) needs=$full_needs ;;
release) needs=$release_needs ;;
kubernetes) needs=$kubernetes_needs ;;
bench) needs=$bench_needs ;;
*) echo "usage: tools/setup.sh test|full|release|kubernetes|bench" >&2; exit 2 ;;
esac

PATH=$PATH:/usr/sbin:/sbin
missing() { while read -r command package what; do command -v "$command" >/dev/null 2>&1 || [[ $command = /* && -e $command ]] || echo "$command $package $what"; done <<<"$needs"; }

# A package that starts a daemon when installed must not: tests start their own.
policy=/usr/sbin/policy-rc.d
install() {
	if [ ! -e "$policy" ]; then
		printf '#!/bin/sh\nexit 101\n' >"$policy"
		chmod +x "$policy"
		trap 'rm -f "$policy"' EXIT
	fi
	export DEBIAN_FRONTEND=noninteractive
	apt-get update -qq || true
	# One by one when they do not install together, so that one that is not to be
	# had does not cost the others.
	apt-get install -y -qq --no-install-recommends "$@" >/dev/null 2>&1 && return
	for package in "$@"; do
		apt-get install -y -qq --no-install-recommends "$package" >/dev/null || echo "setup: could not install $package"
	done
}

todo=$(missing)
if [ -n "$todo" ]; then
	packages=$(awk '{ print $2 }' <<<"$todo" | sort -u)
	if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null 2>&1; then
		echo "setup: installing" $packages
		install $packages
	else
		echo "setup: not root or no apt-get; to run everything: sudo apt-get install" $packages
	fi
fi
if [ "$1" = bench ] && [ ! -e bin/caddy/bin/caddy ]; then
	micromamba create --yes --quiet --prefix "$PWD/bin/caddy" --override-channels --channel conda-forge caddy=2.11.2 ||
		echo "SKIPPED: the times of page loads (no Caddy; micromamba installs it, or put it at bin/caddy/bin/caddy)"
fi
if [ "$1" = full ] && ! node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' 2>/dev/null; then
	echo "SKIPPED: the check of JavaScript, and tests with clients and servers from npm (no Node.js 26; see https://nodejs.org/)"
fi
missing | while read -r command package what; do
	echo "SKIPPED: $what (no $command; Debian package $package)"
done
