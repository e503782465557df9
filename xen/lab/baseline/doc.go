// Package baseline runs the scripts of scenarios/baseline with every driver on the lab, many times each, and makes the
// table of what came of them.
//
//	Cases ──► for each seed, each case: Trial, unless its file is there ──► out/DRIVER/SCRIPT/SEED.json, .jsonl
//	                                                                          │
//	                                                                 Load ──► Write: the tables of docs/performance.md; Pack: docs/performance.jsonl
//
// A case may be run with several numbers of clients, which get rows of their own. Update replaces the results of some scripts with a
// newer series; no figure is made of two series.
//
// One trial comes after the other, seeds outermost, so an interrupted run has about as many trials of each case. The
// next run goes on where it ended. A trial is done when its file is there and was made by script, driver and measuring
// as they are now. All others are no part of the table, and are made again.
//
// In the tables, a dash for lost writes means that no run could tell, and "≥" or "in" that some could not. A split brain means that
// both hosts ran the guest, and both replied at its address or still ran it at the end. The share of unprotected throughput is
// corrected for the pace.
package baseline
