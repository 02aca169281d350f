package config

import (
	"fmt"
	"path"
	"strings"

	"edgecdn/origin/pool"
)

// hiddenByService lists the directories that PrivateTmp and ProtectHome in deploy/systemd/edge.service hide.
var hiddenByService = []string{"/tmp", "/var/tmp", "/home", "/root", "/run/user", "/var/run/user"}

// warnSocket warns if an endpoint's address is a Unix socket that is this node's own, or that the service cannot see.
func warnSocket(d *decoder, at, address string, listens []string) {
	socket, isSocket := pool.SocketPath(address)
	if !isSocket {
		return
	}
	socket = path.Clean(socket)
	for _, listen := range listens {
		own, _ := pool.SocketPath(listen)
		if path.Clean(own) == socket {
			d.warn(at, fmt.Sprintf("%s is this node's own listener: requests would loop", address))
			return
		}
	}
	for _, dir := range hiddenByService {
		if strings.HasPrefix(socket, dir+"/") {
			d.warn(at, fmt.Sprintf("edge's systemd unit hides %s: use a path such as /run/app/app.sock", dir))
		}
	}
}
