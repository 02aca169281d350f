//go:build go1.27

package cluster

import (
	"math"
	"net/http"
)

// limitHeadersOnlyBySize lifts net/http's limit of 500 headers. A shared fetch carries each of the
// visitor's headers, whose number the calling node has already checked.
func limitHeadersOnlyBySize(server *http.Server) {
	server.MaxHeaderValueCount = math.MaxInt
}
