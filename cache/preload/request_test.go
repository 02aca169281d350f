package preload

import (
	"testing"
)

func TestStarInAQueryIsNoWildcard(t *testing.T) {
	withFixture(t, func(b *fixture) {
		b.checkReceipt(b.runJob(Request{URLs: []string{"https://a.test/list?type=image/*"}}), "/list?type=image/*")
	})
}
