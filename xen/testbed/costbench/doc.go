// Package costbench counts what an idle second, a reply and a disk request cost the daemons of a VM at level ha. Counts hardly depend on
// how busy the machine is, unlike times. The package has only benchmarks, which "make cost-bench" and "make snapshot-bench" run;
// see README.md.
package costbench
