// Package edgecdn is the module root of edge, a program that turns a few machines into a CDN.
// It has no code. ARCHITECTURE.md describes the packages, and arch_test.go enforces their
// boundaries.
package edgecdn
