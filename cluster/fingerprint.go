package cluster

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
)

const fingerprintPurpose = "edge fingerprint 1"

// Fingerprint returns a short hash of text that is safe to display. It is keyed by the first secret, so
// all nodes compute the same value, and a reader cannot test guesses of the text against it.
func (c *Cluster) Fingerprint(text string) string {
	key, err := deriveKey(string(c.credentials.keys()[0]), fingerprintPurpose)
	if err != nil {
		return ""
	}
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(text))
	return hex.EncodeToString(mac.Sum(nil)[:4])
}
