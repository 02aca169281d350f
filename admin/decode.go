package admin

// decode.go strictly decodes the JSON body of a purge. Unknown, duplicate and mistyped fields are
// rejected with their paths.

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"edgecdn/purge"
)

// fieldErrorsMax limits the field errors in one response.
const fieldErrorsMax = 20

// errSyntax is returned for a body that is not a single JSON object.
var errSyntax = errors.New("the body is not a single JSON object")

// purgeBody is the decoded body of POST /v1/purges.
type purgeBody struct {
	purge.Request
	resolve         func(url string) string // applies what only the node knows about a URL
	dryRun          bool
	originalIndexes []int    // each target's index in the client's list, which may have duplicates
	targetFields    []string // the JSON fields that select targets
	errs            FieldErrors
	omittedErrs     int // errors beyond fieldErrorsMax
}

// decodePurge decodes a purge request. Its error either wraps errSyntax or is a FieldErrors.
func decodePurge(raw []byte, resolve func(url string) string) (*purgeBody, error) {
	p := &purgeBody{resolve: resolve}
	if err := eachField(raw, p.decodeField); err != nil {
		return nil, err
	}
	switch {
	case len(p.targetFields) == 0 && len(p.errs) == 0:
		p.addError("", "nothing to purge: specify one of urls, prefixes, hosts, groups or all")
	case len(p.targetFields) > 1:
		p.addError(p.targetFields[1], "cannot be combined with "+p.targetFields[0]+": send a separate purge for each kind")
	}
	if p.omittedErrs > 0 {
		p.errs = append(p.errs, FieldError{"", fmt.Sprintf("and %d more", p.omittedErrs)})
	}
	if len(p.errs) > 0 {
		return nil, p.errs
	}
	return p, nil
}

func (p *purgeBody) addError(field, detail string) {
	if len(p.errs) == fieldErrorsMax {
		p.omittedErrs++
		return
	}
	p.errs = append(p.errs, FieldError{field, detail})
}

// decodeField decodes one top-level field of the body.
func (p *purgeBody) decodeField(name string, raw json.RawMessage, duplicate bool) {
	if duplicate {
		p.addError(name, "is specified twice")
		return
	}
	switch name {
	case "urls":
		p.decodeTargets(name, purge.URL, raw)
	case "prefixes":
		p.decodeTargets(name, purge.Prefix, raw)
	case "hosts":
		p.decodeTargets(name, purge.Host, raw)
	case "groups":
		p.decodeGroups(raw)
	case "all":
		p.targetFields, p.Kind = append(p.targetFields, name), purge.All
		if string(raw) != "true" {
			p.addError(name, "must be true or omitted")
		}
	case "mode":
		mode, ok := decodeString(raw)
		if p.Soft = mode == "soft"; !ok || mode != "soft" && mode != "hard" {
			p.addError(name, "must be hard (the default) or soft")
		}
	case "dry_run":
		if p.dryRun = string(raw) == "true"; !p.dryRun && string(raw) != "false" {
			p.addError(name, "must be true or false")
		}
	case "reason":
		var ok bool
		if p.Reason, ok = decodeString(raw); !ok || len(p.Reason) > purge.ReasonBytesMax {
			p.addError(name, fmt.Sprintf("must be a string of up to %d bytes", purge.ReasonBytesMax))
		}
	case "regex", "regexp", "regexes", "pattern", "patterns", "expression":
		p.addError(name, "regular expressions are not supported because their cost has no limit: use prefixes, or groups (cache tags)")
	default:
		p.addError(fmt.Sprintf("%.40s", name), "is not a known field: use urls, prefixes, hosts, groups, all, mode, dry_run or reason")
	}
}

// decodeTargets decodes a list of targets, or the text that someone has typed, and drops duplicates.
func (p *purgeBody) decodeTargets(field string, kind purge.Kind, raw json.RawMessage) {
	p.targetFields = append(p.targetFields, strings.SplitN(field, ".", 2)[0])
	text, isTyped := decodeString(raw)
	if len(text) > formBytesMax {
		p.addError(field, "has more than 1 MiB of text: split the purge")
		return
	}
	if isTyped {
		raw, _ = json.Marshal(append([]string{}, kind.ReadList(text)...)) // strings always encode
	}
	if n := countItems([]byte(raw), 1); n > kind.Max() {
		p.addError(field, fmt.Sprintf("has %d entries; a purge takes at most %d", n, kind.Max()))
		return
	}
	var list []json.RawMessage
	switch err := json.Unmarshal(raw, &list); {
	case err != nil || list == nil:
		p.addError(field, "must be a list of strings")
		return
	case len(list) == 0:
		p.addError(field, "nothing is listed: name at least one target")
		return
	}
	p.Kind = kind
	p.Targets, p.originalIndexes = make([]purge.Target, 0, len(list)), nil
	seen := make(map[purge.Target]bool, len(list))
	for i, element := range list {
		path := fmt.Sprintf("%s[%d]", field, i)
		text, ok := decodeString(element)
		if !ok {
			p.addError(path, "is not a string")
			continue
		}
		text = kind.Complete(text)
		switch kind {
		case purge.URL:
			text = p.resolve(text)
		case purge.Prefix: // it may end with the token
			text = strings.TrimSuffix(p.resolve(text+"/"), "/")
		}
		target, problem := kind.Parse(text)
		if problem != "" {
			if isTyped && !strings.HasPrefix(problem, `"`) { // the index would mean nothing to the author
				problem = fmt.Sprintf("%.60q: %s", text, problem)
			}
			p.addError(path, problem)
			continue
		}
		if !seen[target] {
			seen[target] = true
			p.Targets, p.originalIndexes = append(p.Targets, target), append(p.originalIndexes, i)
		}
	}
}

func (p *purgeBody) decodeGroups(raw json.RawMessage) {
	var host string
	missing := map[string]string{"groups.host": "is missing: cache tags are scoped to a host", "groups.names": "is missing"}
	err := eachField(raw, func(name string, raw json.RawMessage, duplicate bool) {
		path := fmt.Sprintf("groups.%.40s", name)
		delete(missing, path)
		switch {
		case duplicate:
			p.addError(path, "is specified twice")
		case name == "host":
			text, ok := decodeString(raw)
			problem := "is not a string"
			if ok {
				host, problem = purge.ParseHost(purge.Host.Complete(text))
			}
			if problem != "" {
				p.addError(path, problem)
			}
		case name == "names":
			p.decodeTargets(path, purge.Group, raw)
		default:
			p.addError(path, "is not a known field: use host and names")
		}
	})
	if !slices.Contains(p.targetFields, "groups") {
		p.targetFields = append(p.targetFields, "groups")
	}
	if err != nil {
		p.addError("groups", `must be an object such as {"host": "www.example.com", "names": ["article-7"]}`)
		return
	}
	for _, path := range []string{"groups.host", "groups.names"} {
		if missing[path] != "" {
			p.addError(path, missing[path])
		}
	}
	for i := range p.Targets {
		p.Targets[i].Host = host
	}
}

// targetPath returns the JSON path of a target in the client's request, such as urls[3].
func (p *purgeBody) targetPath(field string, target int) string {
	if target < len(p.originalIndexes) {
		return fmt.Sprintf("%s[%d]", field, p.originalIndexes[target])
	}
	return field
}

// eachField calls field for the fields of a JSON object, in order. json.Unmarshal would ignore the case
// of names and accept duplicates. A leading byte order mark is skipped (RFC 8259 8.1).
func eachField(raw []byte, field func(name string, raw json.RawMessage, duplicate bool)) error {
	raw = bytes.TrimPrefix(raw, []byte("\ufeff"))
	d := json.NewDecoder(bytes.NewReader(raw))
	if t, err := d.Token(); err != nil || t != json.Delim('{') {
		return errSyntax
	}
	seen := map[string]bool{}
	for d.More() {
		t, err := d.Token()
		name, ok := t.(string)
		var value json.RawMessage
		if err == nil && ok {
			err = d.Decode(&value)
		}
		if err != nil || !ok {
			return syntaxError(raw)
		}
		if len(seen) < fieldErrorsMax {
			field(name, value, seen[name])
			seen[name] = true
		}
	}
	if _, err := d.Token(); err != nil { // the closing brace
		return syntaxError(raw)
	}
	if _, err := d.Token(); err != io.EOF {
		return fmt.Errorf("%w: unexpected data after the object", errSyntax)
	}
	return nil
}

// syntaxError describes the first mistake in malformed JSON. After Token, a json.Decoder can name the wrong cause.
func syntaxError(raw []byte) error {
	cause := json.Unmarshal(raw, new(struct{}))
	return fmt.Errorf("%w: %w", errSyntax, cause)
}

func decodeString(raw json.RawMessage) (text string, ok bool) {
	ok = len(raw) > 0 && raw[0] == '"' && json.Unmarshal(raw, &text) == nil
	return text, ok
}
