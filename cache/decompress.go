package cache

// decompress.go undoes the content coding of stored bodies for clients that do not take
// it, on the fly: the origin sent it without Vary, or to whoever asks. A client that
// sends no Accept-Encoding takes any by the letter (RFC 9110 12.5.3); it gets plain
// bytes, since it was such a one that asked for nothing and will undo nothing. But where
// the coded bytes are the file itself, as those of an archive that the origin labels
// Content-Encoding: x-gzip, everybody gets them.

import (
	"bufio"
	"io"
	"net/http"

	"edgecdn/cache/compress"
	"edgecdn/cache/policy"
	"edgecdn/internal/buffers"
	"edgecdn/message"
)

// decodingsMax limits the bodies that are decompressed concurrently. Further requests go to the origin.
const decodingsMax = 64

// sendDecoded answers from p, whose body raw is in a coding that the client does not
// take. There are no ranges: nobody knows where they are in the coded bytes.
func (x *exchange) sendDecoded(p *policy.Response, raw io.Reader, a *policy.Selection, now int64) {
	if a.Status != http.StatusOK {
		x.writeAnswer(p, a, now, false)
		return
	}
	plain := *a
	plain.SetDecompressed()
	if x.r.Method == http.MethodHead {
		x.writeAnswer(p, &plain, now, false)
		return
	}
	if x.cache.stats.Decodings.Add(1) > decodingsMax {
		x.cache.stats.Decodings.Add(-1)
		x.cache.stats.DecodingsRefused.Add(1)
		x.forward(message.FwdMiss, "decodings-refused")
		return
	}
	defer x.cache.stats.Decodings.Add(-1)
	coded, coding := bufio.NewReader(raw), p.Coding().Only()
	if head, _ := coded.Peek(4); !compress.HasSignature(coding, head) { // an error comes again when it is read
		x.writeAnswer(p, a, now, false)
		x.client.Copy(coded)
		return
	}
	in, err := compress.NewDecoder(coded, coding)
	decoded := bufio.NewReaderSize(in, buffers.Size)
	if err == nil {
		defer in.Close()
		_, err = decoded.Peek(1)
	}
	if err != nil && err != io.EOF {
		x.cache.stats.DecodingsFailed.Add(1)
		x.fail(http.StatusBadGateway, "http_response_content_coding", "the origin's response is not in the content coding that it says")
		return
	}
	x.writeAnswer(p, &plain, now, false)
	x.client.Copy(readerFunc(func(b []byte) (int, error) {
		n, err := decoded.Read(b)
		if err != nil && err != io.EOF {
			x.cache.stats.DecodingsFailed.Add(1)
		}
		return n, err
	}))
}
