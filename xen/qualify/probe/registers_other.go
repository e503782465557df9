//go:build !amd64

package probe

// Guests are always x86. Tests on other machines import this package for its Report.

func holdRegisters(*round) {}

func vectorState() ([]component, uint64) { return nil, 0 }
