package route

// check_foreign.go finds path patterns that match more in other CDNs and frameworks than here. Widening them instead would
// lock /wp-content/ with /wp-*, and public rules would open more.

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"edgecdn/request/pattern"
)

// foreignSyntaxPattern matches the wildcards of frameworks, shells and regular expressions.
var foreignSyntaxPattern = regexp.MustCompile(strings.Join([]string{
	`/:[A-Za-z_]\w*[*+]?(/|$|\()`, // /:id, /:path*
	`/\[+(\.\.\.)?\w+\]+(/|$)`,    // /[id], /[...slug]
	`\{[^}]*\}`,                   // /{id}, /{a,b}
	`\(/?\.[*+]\)|/\.\+`,          // /(.*), /.+
	`\([^)]*\|[^)]*\)|\[\^`,       // /(a|b), /[^/]+
	`^/?\^|[^/]\$$`,               // anchors
}, "|"))

// foreignSyntaxProblem returns a message if pattern has wildcards of another syntax, or "".
func foreignSyntaxProblem(pattern string) string {
	found := foreignSyntaxPattern.FindString(pattern)
	if found == "" {
		return ""
	}
	return fmt.Sprintf("%q is matched literally, so %q is no wildcard: write /folder/* for a folder and all below it, "+
		"or, in a rule, * for one segment", pattern, strings.Trim(found, "/"))
}

// shallowStarProblem returns a message if a pattern ends like "/admin*", and named has no pattern for the paths below it.
// The guard covers the text after a file name, as in "/login.php*".
func shallowStarProblem(text string, named []string) string {
	stem, ok := strings.CutSuffix(text, "*")
	if !ok || text[0] != '/' || strings.HasSuffix(stem, "/") || strings.HasSuffix(stem, "*") {
		return ""
	}
	compiled := pattern.CompilePath(text)
	if endsInFileName(&compiled) {
		return ""
	}
	all := compileConditions(&Conditions{Path: named}, nil)
	sample := wildcardFiller.Replace(stem)
	samples := []string{sample + "/a", sample + "2/a", sample + "2/a/b"}
	missed := slices.IndexFunc(samples, func(path string) bool { return !all.hasPath(path, nil) })
	if missed < 0 {
		return ""
	}
	if beforeDot, ok := strings.CutSuffix(stem, "."); ok {
		return fmt.Sprintf("%q matches a literal dot, and stops at a slash: "+
			"write %q for all paths that begin with %q, or %q for all that begin with %q",
			text, text+"*", stem, allBeginningWith(beforeDot), beforeDot)
	}
	return fmt.Sprintf("%q stops at a slash, so it does not match %q: "+
		"write %q to include all paths below, or %q for only the files at this level",
		text, samples[missed], text+"*", text+".*")
}

func allBeginningWith(prefix string) string {
	if strings.HasSuffix(prefix, "/") {
		return prefix + "*"
	}
	return prefix + "**"
}

// looksLikeFolder reports whether a pattern ends in a fixed name and a slash. In nginx, that is a prefix.
func looksLikeFolder(pattern string) bool {
	folder, hasSlash := strings.CutSuffix(pattern, "/")
	name := folder[strings.LastIndexByte(folder, '/')+1:]
	return hasSlash && name != "" && !strings.Contains(name, "*")
}

// belowFileNameProblem is for a folder such as "/.git/". The guard takes its name for a file's, and so already refuses
// the paths below it.
const belowFileNameProblem = "%q matches only this exact path, and the paths below it get 400: " +
	"write %q to treat them alike"

// finalSlashProblem returns a message if pattern looks like a folder, and named has neither the paths below it nor
// its other spelling as a page.
func finalSlashProblem(pattern string, named []string) string {
	if !looksLikeFolder(pattern) {
		return ""
	}
	all := compileConditions(&Conditions{Path: named}, nil)
	page, sample := strings.TrimSuffix(pattern, "/"), wildcardFiller.Replace(pattern)
	if slices.Contains(named, page) || all.hasPath(sample+"a", nil) {
		return ""
	}
	if guarded := foldPaths([]string{pattern}); guarded.mayMatch(foldText(sample + "a")) {
		return fmt.Sprintf(belowFileNameProblem, pattern, pattern+"*")
	}
	return fmt.Sprintf("%q matches only this exact path: write %q to include the paths below it, "+
		"or list %q too for only this page (below a page that refuses clients, paths get 400)",
		pattern, pattern+"*", page)
}

// patternCheck returns the problem of a valid pattern, or "". named has all patterns that its author has considered.
type patternCheck func(pattern string, named []string) string

// reportPatterns reports the first problem of each pattern: a foreign syntax, or what one of the checks finds.
func reportPatterns(at string, patterns, named []string, checks []patternCheck, r reporter) {
	for k, pattern := range patterns {
		problem := foreignSyntaxProblem(pattern)
		for i := 0; problem == "" && i < len(checks); i++ {
			problem = checks[i](pattern, named)
		}
		if problem != "" {
			r.add(fmt.Sprintf("%s[%d]", at, k), "%s", problem)
		}
	}
}

// reportPatterns reports the patterns under path that match less than they seem to.
func (w *When) reportPatterns(at string, checks []patternCheck, r reporter) {
	reportPatterns(at+".when.path", w.Path, slices.Concat(w.Path, w.Not.Path), checks, r)
}
