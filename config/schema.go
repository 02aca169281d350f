package config

import _ "embed"

//go:embed edge.schema.json
var schema []byte

// Schema returns the JSON schema of the configuration, for completion and checks in editors. It
// describes only the structure; Parse also validates the values.
func Schema() []byte { return schema }
