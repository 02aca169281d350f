package buffers

import "testing"

func TestSizedBuffersKeepTheirContentAndClass(t *testing.T) {
	for _, n := range []int{3 * SizedMax, SizedMax, SizedMin + 1, SizedMin, 4} {
		s := GetSized(0)
		if len(s.B) != 0 || cap(s.B) != SizedMin {
			t.Fatalf("a new buffer has length %d and capacity %d", len(s.B), cap(s.B))
		}
		s.B = append(s.B, "kept"...)
		s.Grow(n - len(s.B))
		if string(s.B) != "kept" || cap(s.B) < n || cap(s.B) > max(2*n-1, SizedMin) {
			t.Errorf("grown to %d: %q with capacity %d", n, s.B, cap(s.B))
		}
		s.Release()
	}
}
