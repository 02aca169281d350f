package admin

import (
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// Client generators refuse a document that breaks the rules of OpenAPI.
func TestDocumentIsValidOpenAPI(t *testing.T) {
	document, err := openapi3.NewLoader().LoadFromData(openapiDocument)
	if err != nil {
		t.Fatal(err)
	}
	if err := document.Validate(t.Context()); err != nil {
		t.Error(err)
	}
}
