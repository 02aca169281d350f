package certs

// Preflight is like Manager.Check, for a process that has no Manager yet. hasFile is Node.HasFile.
func Preflight(cfg Config, hasFile func(name string) bool) error {
	_, err := newSettings(cfg, hasFile)
	return err
}
