package share

import "testing"

// limitedMemory allows up to limit bytes.
type limitedMemory struct{ held, limit int }

func (m *limitedMemory) GrowWindow(_ Holder[string], bytes int) bool {
	m.held += bytes
	return m.held <= m.limit
}

func (m *limitedMemory) ReleaseWindow(_ Holder[string], bytes int) { m.held -= bytes }

func TestWindowCountsInSteps(t *testing.T) {
	type step struct{ changeKiB, wantKiB int }
	for _, tt := range []struct {
		name      string
		isLasting bool
		steps     []step
	}{
		{"a download keeps its largest count", false, []step{{64, 0}, {1, 128}, {63, 128}, {100, 256}, {-228, 256}, {256, 256}, {1, 320}}},
		{"a stream counts until it is empty", true, []step{{16, 0}, {1, 32}, {40, 64}, {-56, 64}, {-1, 0}, {16, 0}, {1, 32}}},
		{"bytes that were never added", true, []step{{-100, 0}, {17, 32}}},
	} {
		memory := &limitedMemory{limit: 1 << 20}
		w := Window{Memory: memory, IsLasting: tt.isLasting}
		for i, s := range tt.steps {
			if s.changeKiB < 0 {
				w.Remove(-s.changeKiB << 10)
			} else if !w.Add(s.changeKiB << 10) {
				t.Errorf("%s: step %d was refused", tt.name, i)
			}
			if got := memory.held >> 10; got != s.wantKiB {
				t.Errorf("%s: got %d KiB after step %d, want %d", tt.name, got, i, s.wantKiB)
			}
		}
		if w.Add(memory.limit) {
			t.Errorf("%s: the window grew beyond the limit", tt.name)
		}
		w.Close()
		w.Add(memory.limit)
		if memory.held != 0 {
			t.Errorf("%s: a closed window counts for %d bytes", tt.name, memory.held)
		}
	}
}

func TestWindowIsSetToAMeasurement(t *testing.T) {
	memory := &limitedMemory{limit: 100 << 10}
	w := Window{Memory: memory, IsLasting: true}
	for _, tt := range []struct {
		kiB, wantKiB int
		wantAllowed  bool
	}{{16, 0, true}, {40, 48, true}, {40, 48, true}, {20, 48, true}, {0, 0, true}, {101, 112, false}} {
		if allowed := w.Set(tt.kiB << 10); allowed != tt.wantAllowed || memory.held>>10 != tt.wantKiB {
			t.Errorf("%+v: got %t and %d KiB", tt, allowed, memory.held>>10)
		}
	}
}
