// Package compat tests today's daemon against the released one: it opens the pools that a release stored, and runs pools of
// mixed versions. It has tests only.
//
// Each member is a process of this test program (member_test.go). A released member is built from that file as it
// is in the commit that docs/dev/README.md names. Links, logs and disk copies are real; guests are those of
// package memory.
//
// After a release, store pools with it. This adds testdata/COMMIT.zip, and in testdata/COMMIT a small pool for each situation
// that excludes the others, such as a power-down. The archives of earlier releases stay. TestStoredPoolsAreComplete then names
// the settings and documents that still need a situation.
//
//	go test ./xen/testbed/compat -run TestStorePool -store
package compat
