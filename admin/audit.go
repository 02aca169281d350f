package admin

// audit.go writes the audit log: one line of JSON for each attempted change, and for each read of
// request data or export of a site.

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/internal/authority"
	"edgecdn/internal/diskwait"
)

// AuditFile is the name of the audit log in the data directory. Rotation appends ".1" to it.
const AuditFile = "audit.log"

const (
	auditFileBytesMax = 16 << 20
	auditTextBytesMax = 2 << 10 // per client-supplied string
)

// auditLine is a line of the audit log.
type auditLine struct {
	Time   time.Time `json:"time"`
	Token  string    `json:"token"`
	Client string    `json:"client"`
	Method string    `json:"method"`
	Path   string    `json:"path"`
	// What describes the requested action.
	What string `json:"what"`
	// Status is the response status, and Result describes the outcome.
	Status int    `json:"status"`
	Result string `json:"result"`
	// Reason is the one given for a purge.
	Reason string `json:"reason,omitempty"`
}

// auditLog appends to the audit file. It opens the file for each line, because writes are rare and the
// file may be moved at any time.
type auditLog struct {
	mu          sync.Mutex
	path        string
	bytesMax    int64
	log         *slog.Logger
	mask        func(url string) string
	writeErrors *atomic.Uint64
	writes      *diskwait.Writes
}

func newAuditLog(src Sources, log *slog.Logger, errors *atomic.Uint64) *auditLog {
	return &auditLog{
		path: filepath.Join(src.DataDir, AuditFile), bytesMax: auditFileBytesMax, log: log, mask: src.MaskSignatures,
		writeErrors: errors, writes: src.DataWrites,
	}
}

// record writes a line for a request that was authenticated as c.
func (a *auditLog) record(c *credential, r *http.Request, action string, status int, result string) {
	a.recordWithReason(c, r, action, status, result, "")
}

func (a *auditLog) recordWithReason(c *credential, r *http.Request, action string, status int, result, reason string) {
	path, result := a.mask(r.RequestURI), a.mask(result) // a refusal may quote a URL
	path, action, result = authority.Masked(path), authority.Masked(action), authority.Masked(result)
	line := auditLine{time.Now().UTC(), c.name, clientAddr(r).String(), r.Method, truncate(path), truncate(action), status, truncate(result), truncate(reason)}
	a.log.Info("admin: token used", "token", line.Token, "client", line.Client, "method", line.Method, "path", line.Path,
		"what", line.What, "status", line.Status, "result", line.Result)
	if err := a.write(line); err != nil {
		a.writeErrors.Add(1)
		a.log.Error("admin: cannot write the audit log", "err", err)
	}
}

func (a *auditLog) write(line auditLine) error {
	b, err := json.Marshal(line)
	if err != nil {
		return fmt.Errorf("encode: %w", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	end := a.writes.Begin(0)
	defer end()
	if info, err := os.Stat(a.path); err == nil && info.Size()+int64(len(b)) > a.bytesMax {
		if err := os.Rename(a.path, a.path+".1"); err != nil {
			return fmt.Errorf("rotate: %w", err)
		}
	}
	f, err := os.OpenFile(a.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	_, err = f.Write(append(b, '\n'))
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write: %w", err)
	}
	return nil
}

// truncate limits the length of a client-supplied string.
func truncate(text string) string {
	if len(text) > auditTextBytesMax {
		return text[:auditTextBytesMax] + "..."
	}
	return text
}
