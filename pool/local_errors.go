package pool

import (
	"errors"
	"strings"
	"syscall"
)

// Lacks reports whether an error means that this machine has no more files, ports or
// memory for another connection: no endpoint is to blame.
func IsLocalExhaustion(err error) bool {
	for _, errno := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.EADDRNOTAVAIL} {
		if errors.Is(err, errno) {
			return true
		}
	}
	return err != nil && strings.Contains(err.Error(), syscall.EMFILE.Error()) // look-ups in DNS keep the text alone
}
