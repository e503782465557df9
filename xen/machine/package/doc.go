// Package pkg is what a host or a witness gets beside the programs: the units, rules for udev and Prometheus, the Grafana
// dashboard, sources of manual pages, and how all that is packed ("make package"). The code here only tests them.
package pkg
