package hypercall

// shadowPeek is XEN_DOMCTL_SHADOW_OP_PEEK, and dirtyCount the offset of stats.dirty_count in struct xen_domctl_shadow_op.
const (
	shadowPeek = 12
	dirtyCount = 36
)

// Dirty returns how many frames have changed since the last Clean, and leaves the log as it is. Xen keeps that count itself, so without a bitmap
// to fill the cost does not depend on the size of the domain.
func (x *Xen) Dirty(d Domain) (frames int, err error) {
	err = x.shadow(d, "count its dirty pages",
		func(b []byte) { order.PutUint32(b, shadowPeek) },
		func(b []byte) { frames = int(order.Uint32(b[dirtyCount:])) })
	return frames, err
}
