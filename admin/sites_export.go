package admin

// sites_export.go serves a published version as a tar archive.

import (
	"cmp"
	"fmt"
	"net/http"
	"time"

	"edgecdn/publish"
)

// exportAction names an export in the audit log.
const exportAction publish.Action = "export"

func exportVersion(r *http.Request, site *publish.Site, c publish.Change) (any, error) {
	export, err := site.Export(r.Context(), r.URL.Query().Get("version"))
	return export, cmp.Or(site.CheckName(c.Host), err)
}

// sendExport writes the archive. On error it aborts the connection, so that the client does not mistake
// a partial archive for a complete one.
func (s *Server) sendExport(w http.ResponseWriter, r *http.Request, export *publish.Export) {
	w.Header().Set("Content-Type", "application/x-tar")
	w.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="%s.tar"`, export.Version.ID.Short()))
	if err := export.WriteTar(r.Context(), downloadWriter{w}); err != nil {
		s.audit.record(credentialOf(r), r, string(exportAction), http.StatusServiceUnavailable, err.Error())
		_ = http.NewResponseController(w).Flush() // send the headers, so that the client sees a truncated body
		panic(http.ErrAbortHandler)
	}
	s.audit.record(credentialOf(r), r, string(exportAction), http.StatusOK, "version "+export.Version.ID.Short())
}

// downloadWriter fails if the client stalls for requestTimeout.
type downloadWriter struct{ w http.ResponseWriter }

func (d downloadWriter) Write(p []byte) (int, error) {
	_ = http.NewResponseController(d.w).SetWriteDeadline(time.Now().Add(requestTimeout)) // if this fails, so does the write
	return d.w.Write(p)
}
