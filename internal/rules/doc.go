// Package rules has no code. Its tests enforce the project's rules on all source files and on the manual.
package rules
