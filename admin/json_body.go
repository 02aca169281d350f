package admin

// json_body.go decodes the JSON bodies of requests. Only a purge has a decoder of its own, in decode.go.

import (
	"bytes"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"strings"
)

// readJSON is decodeJSON for a body whose size the caller has limited. It wraps the errors of body.
func readJSON(body io.Reader, into any, example string) error {
	raw, err := io.ReadAll(body)
	if err != nil {
		return fmt.Errorf("cannot read the body: %w", err)
	}
	return decodeJSON(raw, into, example)
}

// decodeJSON refuses whatever has no clear meaning: unknown or duplicate names, names in another case, invalid
// UTF-8, and data after the value. It skips a byte order mark (RFC 8259 8.1). example shows a valid body.
func decodeJSON(raw []byte, into any, example string) error {
	err := json.Unmarshal(bytes.TrimPrefix(raw, []byte("\ufeff")), into, json.RejectUnknownMembers(true))
	if err != nil {
		return fmt.Errorf("the body must be JSON such as %s: %.200s", example, describeJSONError(err))
	}
	return nil
}

// describeJSONError names the field instead of a Go type.
func describeJSONError(err error) string {
	mismatch, isMismatch := errors.AsType[*json.SemanticError](err)
	if !isMismatch {
		return strings.TrimPrefix(err.Error(), "jsontext: ")
	}
	field := strings.TrimPrefix(string(mismatch.JSONPointer), "/")
	switch {
	case field == "" && mismatch.Err == nil:
		return "it is not an object"
	case errors.Is(mismatch.Err, json.ErrUnknownName):
		return fmt.Sprintf("unknown field %.80q", field)
	case mismatch.Err == nil:
		return fmt.Sprintf("the field %.80q has the wrong type", field)
	}
	return fmt.Sprintf("the field %.80q is invalid: %v", field, mismatch.Err)
}
