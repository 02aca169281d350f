package share

import "testing"

func takeAll(b *Budget, origin string, amount, most int) (taken int) {
	for b.Take(origin, amount, most) {
		taken += amount
	}
	return taken
}

func TestOneOriginLeavesAPartOfABudget(t *testing.T) {
	for _, tt := range []struct{ amount, most, wantSecond int }{{1, 32, 4}, {1, 4096, 456}, {4 << 20, 64 << 20, 4 << 20}} {
		var b Budget
		if got := takeAll(&b, "a", tt.amount, tt.most); got != tt.most || b.HeldBy("a") != got {
			t.Errorf("the first origin got %d, want %d", got, tt.most)
		}
		if b.HasSpare("a", tt.most) || !b.HasSpare("b", tt.most) {
			t.Errorf("of %d, only the second origin should have a spare part", tt.most)
		}
		if got := takeAll(&b, "b", tt.amount, tt.most); got != tt.wantSecond {
			t.Errorf("of %d, the second origin got %d, want %d", tt.most, got, tt.wantSecond)
		}
		b.Release("a", tt.most)
		if !b.Fits("b", tt.amount, tt.most) {
			t.Errorf("of %d, nothing is free after a release", tt.most)
		}
	}
}
