package sim

// Sabotage is what the simulated runner can do wrong on purpose. A run with one of these must fail, so a campaign can
// show that the monitors and the checks of this very program are alive. Sabotage does not touch the engine, so it works
// in every build. The protocol bugs of package planted are something else: they break the engine, in builds made for
// that.
type Sabotage struct {
	// LeakOutput lets every packet of a guest leave at once, whatever the engine said about holding it.
	LeakOutput bool
	// SkipCopies reports extents of a resync as written without writing them.
	SkipCopies bool
	// CacheWriteThrough leaves the writes of a guest that never flushes in the volatile cache, as those of any other.
	CacheWriteThrough bool
	// HideMovable does not tell the engine how guests can move, so that planned moves destroy them.
	HideMovable bool
}

// Sabotage makes the runner do wrong from now on.
func (w *World) Sabotage(s Sabotage) { w.sabotage = s }
