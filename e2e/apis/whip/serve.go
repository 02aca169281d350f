package main

import (
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"

	"github.com/pion/webrtc/v4"
)

func serve(addresses []string) {
	stream := must(webrtc.NewTrackLocalStaticRTP(opus, "audio", "stream"))
	for _, address := range addresses {
		e, mux := &endpoint{stream: stream}, http.NewServeMux()
		mux.HandleFunc("POST /{protocol}", e.create)
		mux.HandleFunc("/session/{id}", e.change)
		go http.Serve(must(net.Listen("tcp", address)), mux)
	}
	fmt.Println("listening")
	select {}
}

type endpoint struct {
	stream   *webrtc.TrackLocalStaticRTP
	sessions sync.Map // by request target
}

func (e *endpoint) create(w http.ResponseWriter, r *http.Request) {
	peer := newPeer()
	if r.PathValue("protocol") == "whep" {
		must(peer.AddTrack(e.stream))
	}
	peer.OnTrack(func(track *webrtc.TrackRemote, _ *webrtc.RTPReceiver) {
		for packet, _, err := track.ReadRTP(); err == nil; packet, _, err = track.ReadRTP() {
			_ = e.stream.WriteRTP(packet) // the player may have disconnected
		}
	})
	check(peer.SetRemoteDescription(webrtc.SessionDescription{Type: webrtc.SDPTypeOffer, SDP: string(must(io.ReadAll(r.Body)))}))
	session := "/session/" + rand.Text()
	e.sessions.Store(session, peer)
	w.Header().Set("Content-Type", "application/sdp")
	w.Header().Set("Location", session)
	w.Header().Set("Etag", `"1"`)
	w.WriteHeader(http.StatusCreated)
	io.WriteString(w, gather(peer, must(peer.CreateAnswer(nil))))
}

func (e *endpoint) change(w http.ResponseWriter, r *http.Request) {
	session, _ := e.sessions.Load(r.RequestURI)
	switch peer, known := session.(*webrtc.PeerConnection); {
	case !known:
		w.WriteHeader(http.StatusNotFound)
	case r.Method == http.MethodDelete:
		e.sessions.Delete(r.RequestURI)
		peer.Close()
	case r.Header.Get("If-Match") != `"1"`:
		w.WriteHeader(http.StatusPreconditionFailed)
	default:
		candidate := strings.TrimPrefix(string(must(io.ReadAll(r.Body))), "a=")
		check(peer.AddICECandidate(webrtc.ICECandidateInit{Candidate: candidate}))
		w.WriteHeader(http.StatusNoContent)
	}
}
