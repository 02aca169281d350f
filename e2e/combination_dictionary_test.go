package e2e

// Dictionary compression in the combination test.

import "fmt"

// addDictionaries adds bundles whose names match one dictionary pattern. Visitors offer any of them as
// a dictionary, even the protected one.
func addDictionaries(d dice, s *comboSite) {
	s.host.add(`cache: {compress: {dictionary: true}}`)
	check, settings := s.chooseAccessCheck(d, allRights|unobtainableRight)
	bundles := []*comboResource{{path: "/js/app-PRIVATE0.js", requiredRights: check.requiredRights}, {path: "/js/app-PUBLIC01.js"}, {path: "/js/app-PUBLIC02.js"}}
	s.configurePath(check.ruleOnly || d.withPercentChance(50), bundles[0].path, settings)
	for _, r := range bundles {
		r.prepareRequest = func(d dice, v *comboVisit) {
			v.dictionary = s.round.oracle.document(s, oneOf(d, bundles...), "")
			v.header.Set("Available-Dictionary", availableDictionary(v.dictionary.body))
		}
	}
	s.resources = append(s.resources, bundles...)
}

// decode is like decodeContent, but also supports dcz.
func (v *comboVisit) decode(coding, body string) (string, error) {
	if coding != "dcz" || v.dictionary == nil {
		return decodeContent(coding, body)
	}
	if !v.visitor.rights.include(v.dictionary.requiredRights()) {
		return "", fmt.Errorf("a delta from the protected %v", v.dictionary)
	}
	v.site.round.coverage.get("dcz").Add(1)
	return decodeDelta(body, v.dictionary.body)
}
