package certs

import (
	"log/slog"
	"strings"
	"testing"
)

func TestDerivedLoggersAreQuieterToo(t *testing.T) {
	var output strings.Builder
	log := slog.New(quieterHandler{slog.NewTextHandler(&output, nil)})
	log.Error("challenge failed")
	log.With("identifier", customer).Error("validating authorization")
	equal(t, "warnings", strings.Count(output.String(), "level=WARN"), 2)
}
