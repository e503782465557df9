// Package pkg is what a host or a witness gets beside the programs: the units, rules for udev and Prometheus, and how they are packed ("make package").
// The code here only tests them.
package pkg
