package admin

// purge_hosts.go warns about purges of hosts that the node does not serve. They are not refused, because another
// node may serve the host, or its responses may be left from an earlier configuration.

import (
	"slices"
	"strings"

	"edgecdn/purge"
)

const unknownHostsShownMax = 3

// withHostWarning checks the targets that the receipt lists.
func (s *Server) withHostWarning(receipt purge.Receipt) purge.Receipt {
	backend := s.sources.Operations()
	if backend == nil {
		return receipt
	}
	unknown := slices.DeleteFunc(receipt.Hosts(), backend.Serves)
	if len(unknown) == 0 {
		return receipt
	}
	names := strings.Join(unknown[:min(len(unknown), unknownHostsShownMax)], " or ")
	if len(unknown) > unknownHostsShownMax {
		names += " or others of the purge"
	}
	receipt.Warning = "this node does not serve the host " + names + ": check the spelling"
	return receipt
}
