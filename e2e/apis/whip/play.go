package main

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/pion/webrtc/v4"
	"github.com/pion/webrtc/v4/pkg/media"
)

// play prints the status of each request and the first payload that the player gets.
func play(base string) {
	publisher, player := newPeer(), newPeer()
	track := must(webrtc.NewTrackLocalStaticSample(opus, "audio", "stream"))
	must(publisher.AddTrack(track))
	must(player.AddTransceiverFromKind(webrtc.RTPCodecTypeAudio, webrtc.RTPTransceiverInit{Direction: webrtc.RTPTransceiverDirectionRecvonly}))
	played := make(chan []byte, 1)
	player.OnTrack(func(track *webrtc.TrackRemote, _ *webrtc.RTPReceiver) {
		packet, _, err := track.ReadRTP()
		check(err)
		played <- packet.Payload
	})
	sessions := []string{connect(publisher, base+"/whip"), connect(player, base+"/whep")}
	const frame = 20 * time.Millisecond
	for tick := time.Tick(frame); len(played) == 0; <-tick {
		check(track.WriteSample(media.Sample{Data: []byte("sound"), Duration: frame}))
	}
	fmt.Printf("%s ", <-played)
	for _, session := range sessions {
		send("DELETE", session, "", http.Header{})
	}
}

// connect makes an offer without candidates, trickles one, and returns the session's URL.
func connect(peer *webrtc.PeerConnection, url string) string {
	offer := must(peer.CreateOffer(nil))
	created, answer := send("POST", url, offer.SDP, http.Header{"Content-Type": {"application/sdp"}})
	session := must(created.Location()).String()
	candidate := regexp.MustCompile(`a=candidate:[^\r]*`).FindString(gather(peer, offer))
	check(peer.SetRemoteDescription(webrtc.SessionDescription{Type: webrtc.SDPTypeAnswer, SDP: answer}))
	for _, tag := range []string{`"outdated"`, created.Header.Get("Etag")} {
		send("PATCH", session, candidate, http.Header{"Content-Type": {"application/trickle-ice-sdpfrag"}, "If-Match": {tag}})
	}
	return session
}

func send(method, url, body string, header http.Header) (*http.Response, string) {
	request := must(http.NewRequest(method, url, strings.NewReader(body)))
	request.Header = header
	response := must(http.DefaultClient.Do(request))
	defer response.Body.Close()
	fmt.Print(response.StatusCode, " ")
	return response, string(must(io.ReadAll(response.Body)))
}
