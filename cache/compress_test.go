package cache

import (
	"bytes"
	"io"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"edgecdn/cache/compress"
)

// decodedBody returns the decompressed body, or a description of the error.
func decodedBody(w *recorder) string {
	var from io.Reader = &w.body
	var err error
	switch coding := w.sentHeader.Get("Content-Encoding"); coding {
	case "":
	case "br":
		from = brotli.NewReader(&w.body)
	case "gzip":
		from, err = gzip.NewReader(&w.body)
	case "zstd":
		from, err = zstd.NewReader(&w.body, zstd.WithDecoderConcurrency(1))
	default:
		return "coded in " + coding
	}
	if err != nil {
		return err.Error()
	}
	body, err := io.ReadAll(from)
	if err != nil {
		return err.Error()
	}
	return string(body)
}

// compressWith returns body compressed with the named coding.
func compressWith(coding string, body []byte) []byte {
	var out bytes.Buffer
	for i, name := range [...]string{"br", "gzip", "zstd"} {
		if name != coding {
			continue
		}
		encoder := compress.NewEncoder(&out, i, compress.Stored)
		_, err := encoder.Write(body)
		if err == nil {
			err = encoder.Close()
		}
		if err != nil {
			panic(err)
		}
	}
	return out.Bytes()
}
