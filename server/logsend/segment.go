package logsend

// segment.go reads finished segments, and repairs those that a crash or a full disk has cut short.

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"
	"golang.org/x/sys/unix"
)

const segmentSuffix = ".ndjson.gz"

// spoolFile matches a segment's name, and after it the origin if the file is a receipt.
var spoolFile = regexp.MustCompile(`^(\d{4}-\d\d-\d\d\+[\w.-]+\.ndjson\.gz)(?:@(.+))?$`)

// segment is a finished segment in the spool.
type segment struct {
	name     string
	bytes    int64
	modified time.Time
	found    time.Time
	// deliveries has an entry for each origin that still needs the segment. Sender.mu guards it.
	deliveries map[string]delivery
}

// objectName returns DATE/NODE-START-NUMBER.ndjson.gz.
func (g *segment) objectName() string { return strings.Replace(g.name, "+", "/", 1) }

// statFinished describes a file unless its writer still has it open.
func statFinished(path string) (info os.FileInfo, ok bool) {
	file, err := os.Open(path)
	if err != nil {
		return nil, false
	}
	defer file.Close()
	if err := unix.Flock(int(file.Fd()), unix.LOCK_SH|unix.LOCK_NB); err != nil {
		return nil, false
	}
	info, err = file.Stat()
	return info, err == nil
}

// content is a segment as one complete gzip stream.
type content struct {
	gzip      []byte // nil if the segment has no lines
	isDamaged bool   // the file had more
}

// read returns the same content each time.
func (s *Sender) read(g *segment) (content, error) {
	file, err := os.ReadFile(filepath.Join(s.writer.dir, g.name))
	if err != nil {
		return content{}, err
	}
	if strings.Contains(g.name, s.writer.process) && !s.writer.failed.Load() {
		return content{gzip: file}, nil
	}
	lines, state := decompress(file)
	if state == intact {
		return content{gzip: file}, nil
	}
	repaired := content{isDamaged: state == damaged}
	if len(lines) > 0 {
		repaired.gzip = compress(lines)
	}
	return repaired, nil
}

// compressors saves the large tables of a compressor, of which a divided segment needs many.
var compressors = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

func compress(lines []byte) []byte {
	var compressed bytes.Buffer
	compressor := compressors.Get().(*gzip.Writer)
	defer compressors.Put(compressor)
	compressor.Reset(&compressed)
	_, _ = compressor.Write(lines) // it writes to memory
	_ = compressor.Close()
	return compressed.Bytes()
}

// condition says how much of a file can be read.
type condition int

const (
	intact     condition = iota
	unfinished           // it lacks only its end, as after a kill
	damaged
)

// flushMarker ends each write to a segment.
const flushMarker = "\x00\x00\xff\xff"

// decompress returns the lines of a segment. Of a damaged one, it returns those that are whole.
func decompress(file []byte) (lines []byte, _ condition) {
	reader, err := gzip.NewReader(bytes.NewReader(file))
	if err != nil {
		return nil, damaged
	}
	text, err := io.ReadAll(io.LimitReader(reader, segmentBytesMax+1))
	if err == nil && len(text) <= segmentBytesMax {
		return text, intact
	}
	for line := range bytes.Lines(linesWithin(text, segmentBytesMax)) {
		if json.Valid(line) {
			lines = append(lines, line...)
		}
	}
	if errors.Is(err, io.ErrUnexpectedEOF) && len(lines) == len(text) && bytes.HasSuffix(file, []byte(flushMarker)) {
		return lines, unfinished
	}
	return lines, damaged
}

// countLines returns how many of the lines are in rest.
func countLines(lines []byte, rest []span) (count uint64) {
	for _, s := range validRest(rest, lines) {
		count += uint64(bytes.Count(lines[s.From:s.To], []byte{'\n'}))
	}
	return count
}
