package origin

import (
	"bufio"
	"io"
	"net"
	"testing"

	"golang.org/x/net/http2"
)

func TestStreamWindowFollowsMemory(t *testing.T) {
	const mib = 1 << 20
	for memory, window := range map[int64]uint32{470: mib / 2, 970: mib, 3800: 4 * mib, 65536: 4 * mib} {
		announced := make(chan uint32, replaysMax+1)
		cfg := rawOrigin(t, func(n int, conn net.Conn, r *bufio.Reader) {
			defer conn.Close()
			_, _ = r.Discard(len(http2.ClientPreface)) // if this fails, so does ReadFrame
			frame, _ := http2.NewFramer(io.Discard, r).ReadFrame()
			if settings, ok := frame.(*http2.SettingsFrame); ok {
				size, _ := settings.Value(http2.SettingInitialWindowSize)
				announced <- size
			}
		})
		f := newFixture(t, cfg)
		f.memory, cfg.Protocol, cfg.Retries.Off = memory*mib, protocolH2, true
		apply(t, f, map[string]Config{"o": cfg})
		_, _ = f.do("GET", "/", nil) // the origin does not respond
		want(t, "the window", receive(t, "SETTINGS", announced), window)
	}
}
