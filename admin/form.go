package admin

// form.go reads the small JSON bodies that the dashboard's forms and the commands send, and reports their mistakes.

import (
	"errors"
	"net/http"

	"edgecdn/internal/typed"
)

// formBytesMax is far above the limit of any field, so that the error can name the field that is too long.
const formBytesMax = 1 << 20

// decodeForm decodes the body into form. example shows a valid body.
func decodeForm(w http.ResponseWriter, r *http.Request, form any, example string) error {
	err := readJSON(http.MaxBytesReader(w, r.Body, formBytesMax), form, example)
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return errors.New("a field is too long: together they have more than 1 MiB")
	}
	return err
}

// writeError is writeProblem for an error that may be about one field.
func writeError(w http.ResponseWriter, status int, err error) {
	var fields []FieldError
	if mistake, ok := errors.AsType[*typed.Error](err); ok {
		fields = append(fields, FieldError{mistake.Field, mistake.Problem})
	}
	writeFieldProblem(w, status, err.Error(), fields...)
}
