// Package route matches a request to its configuration. Host and path select one Route, which holds
// all settings that apply to them, merged and compiled. A request is matched once, on its normalised
// path. That form is used only for matching, not for the cache key or the origin request.
//
// The files, by subject:
//
//	config.go                    the settings of a host
//	table.go host.go route*.go   compiling hosts, and finding a request's route
//	rules.go when.go             the rules that a request's conditions select
//	check*.go                    errors and warnings about a configuration
//	guard*.go                    refusing paths that would bypass a restriction
//	keys_*.go                    the settings that decide whether a stored response may still be used
//	site_*.go                    published sites
//
// Most other files compile the setting that they are named after.
package route
