package stream

import "testing"

func TestLowMemory(t *testing.T) {
	f := start(t, Config{Listen: anyPort, Endpoints: endpoints(startGreetingServer(t, "a"))})
	f.SetLowMemory(true)
	for range lowMemorySessions {
		f.dialTCP().expect("a")
	}
	f.expectRefusedTCP("127.0.0.1", refusedResources)
	f.SetLowMemory(false)
	f.dialTCP().expect("a")
}
