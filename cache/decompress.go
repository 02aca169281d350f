package cache

// decompress.go decompresses stored bodies on the fly for clients that do not accept their coding, which
// happens if the origin ignores Accept-Encoding or omits Vary. A request without Accept-Encoding formally
// accepts any coding (RFC 9110 12.5.3), but such clients rarely decompress, so it gets plain bytes.
// Archives labelled with a Content-Encoding are always sent unchanged.

import (
	"bufio"
	"io"
	"net/http"

	"edgecdn/cache/compress"
	"edgecdn/cache/policy"
	"edgecdn/internal/buffers"
	"edgecdn/internal/reason"
	"edgecdn/request/message"
)

// concurrentDecompressionsMax limits an origin's bodies that are decompressed concurrently. Further requests
// go to the origin.
const concurrentDecompressionsMax = 64

// sendDecompressed sends p and decompresses its body, which it reads from raw. Ranges are not
// supported, because their offsets in raw are unknown.
func (x *exchange) sendDecompressed(p *policy.Response, raw io.Reader, a *policy.Selection, now int64) {
	if a.Status != http.StatusOK {
		x.writeHeader(p, a, now, false)
		return
	}
	plain := *a
	plain.SetDecompressed()
	if x.r.Method == http.MethodHead {
		x.writeHeader(p, &plain, now, false)
		return
	}
	origin := x.r.Route.Origin
	admitted := x.cache.decoders.Take(origin, 1, concurrentDecompressionsMax)
	if !admitted {
		x.cache.stats.DecodingsRefused.Add(1)
		x.passIfAllowed(message.FwdMiss, reason.DecodingsRefused)
		return
	}
	defer x.cache.decoders.Release(origin, 1)
	x.cache.stats.Decodings.Add(1)
	defer x.cache.stats.Decodings.Add(-1)
	coded, coding := bufio.NewReader(raw), p.Coding().SingleCoding()
	if head, _ := coded.Peek(4); !compress.HasSignature(coding, head) { // mislabelled; a read error recurs in Copy
		x.writeHeader(p, a, now, false)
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
		x.fail(http.StatusBadGateway, "http_response_content_coding", "the origin's response does not match its Content-Encoding")
		return
	}
	x.writeHeader(p, &plain, now, false)
	x.client.Copy(readerFunc(func(b []byte) (int, error) {
		n, err := decoded.Read(b)
		if err != nil && err != io.EOF {
			x.cache.stats.DecodingsFailed.Add(1)
		}
		return n, err
	}))
}
