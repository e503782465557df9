//go:build profile

package main

import (
	"log"
	"net/http"
	"net/http/pprof"
)

// A daemon that is built with the tag "profile" serves Go's profiles on the loopback interface, without authentication.
// "make workload-bench" reads them. Packages are never built that way.
func init() {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	go func() { log.Print(http.ListenAndServe("127.0.0.1:6060", mux)) }()
}
