package pool

import (
	"errors"
	"strings"
	"syscall"
)

// IsLocalExhaustion reports whether err means that this machine is out of file descriptors, ports or
// memory. Such an error is not the endpoint's fault.
func IsLocalExhaustion(err error) bool {
	for _, errno := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.EADDRNOTAVAIL} {
		if errors.Is(err, errno) {
			return true
		}
	}
	return err != nil && strings.Contains(err.Error(), syscall.EMFILE.Error()) // DNS errors keep only the text
}
