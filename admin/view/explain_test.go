package view

import "testing"

func TestNodesThatHaveNotSeenAURLLearnTheCause(t *testing.T) {
	unaware := NodeExplanation{Why: "not stored yet", Reason: "uri-miss", Remedy: "preload"}
	private := NodeExplanation{Why: "origin says private", Reason: "private", Remedy: "remove it"}
	fenced := NodeExplanation{Why: "node may have missed purges", Reason: "fenced", Remedy: "connect it"}
	hit := NodeExplanation{Hit: true, Copy: &StoredCopy{}}
	runInCluster(t, func(t *testing.T, a, b, c *testNode) {
		for name, test := range map[string]struct {
			b, c        NodeExplanation
			why, remedy string
		}{
			"the response":      {private, unaware, "origin says private, as seen on b", "remove it"},
			"one node's state":  {fenced, unaware, "not stored yet", "preload"},
			"stored since then": {private, hit, "not stored yet", ""},
		} {
			for n, e := range map[*testNode]NodeExplanation{a: unaware, b: test.b, c: test.c} {
				n.cfg.Explain = func(ExplainQuery) NodeExplanation { return e }
			}
			e, err := a.Explain(t.Context(), ExplainQuery{URL: "https://a.test/"})
			if err != nil {
				t.Fatal(err)
			}
			checkEqual(t, name+": reason on a", e.Nodes[0].Why, test.why)
			checkEqual(t, name+": remedy", e.Summary.Remedy, test.remedy)
		}
	})
}

func TestCookieThatOneNodeHasSeenIsInTheSummary(t *testing.T) {
	newest := NodeExplanation{Hit: true, Copy: &StoredCopy{Age: 1}}
	aware := NodeExplanation{Hit: true, Copy: &StoredCopy{Age: 9}, Note: "the cookie PHPSESSID", Remedy: "exclude it"}
	runInCluster(t, func(t *testing.T, a, b, c *testNode) {
		for n, e := range map[*testNode]NodeExplanation{a: newest, b: aware, c: newest} {
			n.cfg.Explain = func(ExplainQuery) NodeExplanation { return e }
		}
		e, err := a.Explain(t.Context(), ExplainQuery{URL: "https://a.test/"})
		if err != nil {
			t.Fatal(err)
		}
		checkEqual(t, "note and remedy", e.Summary.Note+"; "+e.Summary.Remedy, aware.Note+"; "+aware.Remedy)
	})
}
