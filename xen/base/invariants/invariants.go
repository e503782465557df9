// Package invariants turns on checks that must stop a test, but never a host's daemon.
package invariants

import (
	"flag"
	"sync"
)

// Enabled reports whether this process runs tests, which includes the plans of a campaign on daemons. It looks for a flag of package
// testing, so that no other program has to link that. It must not be called while packages are initialized.
var Enabled = sync.OnceValue(func() bool { return flag.Lookup("test.v") != nil })
