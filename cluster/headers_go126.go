//go:build !go1.27

package cluster

import "net/http"

// limitHeadersOnlyBySize does nothing, because Go 1.26 has no setting for the number of headers.
func limitHeadersOnlyBySize(*http.Server) {}
