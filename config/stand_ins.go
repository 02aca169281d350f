package config

// stand_ins.go loads a configuration on a machine that lacks the node's variables and secrets, such as in CI.

import (
	"os"
	"strings"
)

// Values that stand in for secrets. No request carries them.
const (
	standInSecret       = "stand-in-for-a-secret-that-is-not-set"
	standInPasswordHash = "{SHA}AAAAAAAAAAAAAAAAAAAAAAAAAAA="
)

// LoadWithoutSecrets is like Load, for a configuration that is only asked how it would handle requests. A variable that
// is not set is an error only if it is no secret and decides what a host does. Nothing is checked against this machine.
func LoadWithoutSecrets(path string) (*Config, error) { return load(path, &Config{usesStandIns: true}) }

// standIn expands the text at path with a stand-in for each secret that is missing. It fails for other variables.
func (d *decoder) standIn(path, text string) (value string, ok bool) {
	placeholder := standInSecret
	if strings.Contains(path, ".access.users.") {
		placeholder = standInPasswordHash
	}
	env := func(name string) (string, bool) {
		if strings.HasSuffix(name, "_FILE") {
			file, set := d.env(name)
			_, err := os.Stat(file)
			return file, set && err == nil
		}
		value, set := d.env(name)
		_, _, err := lookupVariable(name, d.env)
		_, hasFile := d.env(name + "_FILE")
		isSecret := hasFile || isSecretName(name) || secretIn(path, text) != "" || isFilePathKey(path)
		if err != nil && isSecret && !strings.Contains(text, "${"+name+":-") {
			return placeholder, true
		}
		return value, set
	}
	value, _, err := expandVariables(text, env)
	return value, err == nil
}

// reportUnlessUnknown is like report, but drops the problems that may follow from a missing variable, as a cluster
// needs the node's name. Hosts have all their variables. Only the shield of an origin depends on other sections.
func (d *decoder) reportUnlessUnknown(path, text string) {
	standsAlone := strings.HasPrefix(path, "hosts") || (strings.HasPrefix(path, "origins.") && !strings.HasSuffix(path, ".shield"))
	if len(d.incompleteSites) > 0 && !standsAlone {
		return
	}
	for site := path; site != ""; site = parentPath(site) {
		if d.incompleteSites[site] && path != site+".url" {
			return
		}
	}
	d.report(path, text)
}
