// Package graphql parses GraphQL requests and results just enough for caching, without a schema. It is
// strict: a request that two servers could interpret differently gets no cache key.
package graphql

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"
)

// Reasons why a request has no key.
var (
	ErrInvalid  = errors.New("graphql: malformed or ambiguous request")
	ErrNotQuery = errors.New("graphql: mutation, subscription or streamed query")
)

// Query is a request that may be served from a cache.
type Query struct {
	// Key is equal for requests that differ only in ignored tokens, in the order of
	// variables, or in being sent by GET or POST.
	Key string
	// Hash is the SHA-256 of a persisted query in hex, or "". It has been checked
	// against the text, if there is one.
	Hash string
	// ByReference is set if the request refers to its document instead of containing it. In that case
	// only the origin knows whether it is a query.
	ByReference bool
}

// parameters holds the request parameters of GraphQL over HTTP, including persisted documents.
type parameters struct{ query, operationName, documentID, variables, extensions string }

// field returns a pointer to the named parameter, or nil if it is unknown, and whether its value is
// JSON.
func (p *parameters) field(name string) (value *string, isJSON bool) {
	switch name {
	case "query":
		return &p.query, false
	case "operationName":
		return &p.operationName, false
	case "documentId":
		return &p.documentID, false
	case "variables":
		return &p.variables, true
	case "extensions":
		return &p.extensions, true
	}
	return nil, false
}

// SplitParameters splits a URL's query into the GraphQL parameters and the others, without changing
// their encoding.
func SplitParameters(query string) (own, others string) {
	var ownPairs, otherPairs []string
	for pair := range strings.SplitSeq(query, "&") {
		name, _, _ := strings.Cut(pair, "=")
		name, _ = url.QueryUnescape(name)
		if value, _ := new(parameters).field(name); value != nil {
			ownPairs = append(ownPairs, pair)
		} else {
			otherPairs = append(otherPairs, pair)
		}
	}
	return strings.Join(ownPairs, "&"), strings.Join(otherPairs, "&")
}

// ParseGet parses the GraphQL parameters of a URL's query.
func ParseGet(query string) (Query, error) {
	values, err := url.ParseQuery(query)
	if err != nil || strings.Contains(query, "#") {
		return Query{}, ErrInvalid
	}
	var p parameters
	for name, list := range values {
		value, _ := p.field(name)
		if value == nil || len(list) > 1 || !utf8.ValidString(list[0]) {
			return Query{}, ErrInvalid
		}
		*value = list[0]
	}
	return p.parse()
}

// ParsePost parses a JSON body. It returns ErrInvalid for a batch.
func ParsePost(body []byte) (Query, error) {
	members, err := readObject(string(body))
	if err != nil {
		return Query{}, err
	}
	var p parameters
	for name, raw := range members {
		value, isJSON := p.field(name)
		if isJSON {
			*value = raw
		} else if value == nil || json.Unmarshal([]byte(raw), value) != nil {
			return Query{}, ErrInvalid
		}
	}
	return p.parse()
}

func (p *parameters) parse() (Query, error) {
	variables, errVariables := readObject(p.variables)
	extensions, errExtensions := readObject(p.extensions)
	hash, errHash := persistedHash(extensions["persistedQuery"], p.query)
	if errors.Join(errVariables, errExtensions, errHash) != nil || (p.query+hash == "") == (p.documentID == "") {
		return Query{}, ErrInvalid
	}
	delete(extensions, "persistedQuery")
	var document string
	if p.query != "" {
		var err error
		if document, err = normalise(p.query); err != nil {
			return Query{}, err
		}
	}
	if hash != "" {
		document = "" // the key is the same with and without the text
	}
	var text []byte
	for _, part := range []string{document, hash, p.documentID, p.operationName, sortedMembers(variables), sortedMembers(extensions)} {
		text = fmt.Appendf(text, "%d:%s", len(part), part)
	}
	return Query{Key: digest(text), Hash: hash, ByReference: p.query == ""}, nil
}

// persistedHash returns the validated hash from an automatic persisted query extension, or "" if there
// is none.
func persistedHash(extension, document string) (hash string, err error) {
	members, err := readObject(extension)
	if members == nil {
		return "", err
	}
	if members["miss"] == "true" { // urql marks the retry that carries the text
		delete(members, "miss")
	}
	if len(members) != 2 || members["version"] != "1" || json.Unmarshal([]byte(members["sha256Hash"]), &hash) != nil {
		return "", ErrInvalid
	}
	if _, err := hex.DecodeString(hash); err != nil || hash == "" || document != "" && hash != digest([]byte(document)) {
		return "", ErrInvalid
	}
	return hash, nil
}

func digest(text []byte) string {
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:])
}

// readObject returns the members of a JSON object, with white space removed from the values. The order
// within a value is preserved, because it can be significant, as in a sort order. Duplicate names and invalid
// UTF-8 are refused at any depth, because servers read them differently. The result is nil for "" and null.
func readObject(text string) (map[string]string, error) {
	if text == "" {
		return nil, nil
	}
	object := jsontext.Value(text)
	var values map[string]jsontext.Value
	if object.Compact() != nil || json.Unmarshal(object, &values) != nil {
		return nil, ErrInvalid
	}
	if values == nil {
		return nil, nil
	}
	members := make(map[string]string, len(values))
	for name, value := range values {
		if !isName(name) {
			return nil, ErrInvalid
		}
		members[name] = string(value)
	}
	return members, nil
}

func sortedMembers(members map[string]string) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(members)) {
		b.WriteString(name + ":" + members[name] + ",")
	}
	return b.String()
}
