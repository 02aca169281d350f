package node

import (
	"fmt"
	"strings"
	"time"

	"edgecdn/admin/view"
)

// changedIncludesShownMax limits the files that the problem names.
const changedIncludesShownMax = 5

// includeProblems warns of included files that the next reload or start would apply.
func includeProblems(changed []string) []view.Problem {
	if len(changed) == 0 {
		return nil
	}
	detail := "added, changed or removed: " + strings.Join(changed[:min(len(changed), changedIncludesShownMax)], ", ")
	if more := len(changed) - changedIncludesShownMax; more > 0 {
		detail += fmt.Sprintf(" and %d more", more)
	}
	return []view.Problem{includesChanged.Problem(detail, time.Time{})}
}
