package node

import (
	"net"
	"os"
)

// notifyServiceManager sends a state change to the service manager, if NOTIFY_SOCKET is set. See
// sd_notify(3).
func notifyServiceManager(state string) error {
	name := os.Getenv("NOTIFY_SOCKET")
	if name == "" {
		return nil
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: name, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Write([]byte(state))
	return err
}
