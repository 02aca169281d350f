package view

import "testing"

// A node that fetches for others knows only that the redirect has no TTL.
func TestNoteOfRedirectLoopPrecedesOtherNotes(t *testing.T) {
	runInCluster(t, func(t *testing.T, a, b, c *testNode) {
		for n, note := range map[*testNode]string{a: "set a TTL", b: RedirectLoopNote, c: "set a TTL"} {
			n.cfg.Explain = func(ExplainQuery) NodeExplanation { return NodeExplanation{Note: note} }
		}
		e, err := a.Explain(t.Context(), ExplainQuery{URL: "https://a.test/", Method: "GET"})
		if err != nil {
			t.Fatal(err)
		}
		checkEqual(t, "note", e.Summary.Note, RedirectLoopNote)
	})
}
