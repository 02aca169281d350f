// Command whip is a WHIP and WHEP server or client made with pion. It uses loopback
// only, without STUN servers or mDNS.
//
//	whip serve ADDRESS...   endpoints that share one stream but not their sessions
//	whip play URL           publishes, plays, and ends both sessions
package main

import (
	"log"
	"net"
	"os"

	"github.com/pion/ice/v4"
	"github.com/pion/webrtc/v4"
)

var opus = webrtc.RTPCodecCapability{MimeType: webrtc.MimeTypeOpus}

func main() {
	if os.Args[1] == "serve" {
		serve(os.Args[2:])
	} else {
		play(os.Args[2])
	}
}

func newPeer() *webrtc.PeerConnection {
	var settings webrtc.SettingEngine
	settings.SetIncludeLoopbackCandidate(true)
	settings.SetIPFilter(net.IP.IsLoopback)
	settings.SetNetworkTypes([]webrtc.NetworkType{webrtc.NetworkTypeUDP4})
	settings.SetICEMulticastDNSMode(ice.MulticastDNSModeDisabled)
	return must(webrtc.NewAPI(webrtc.WithSettingEngine(settings)).NewPeerConnection(webrtc.Configuration{}))
}

// gather sets the local description and returns it with all candidates.
func gather(peer *webrtc.PeerConnection, description webrtc.SessionDescription) string {
	done := webrtc.GatheringCompletePromise(peer)
	check(peer.SetLocalDescription(description))
	<-done
	return peer.LocalDescription().SDP
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
