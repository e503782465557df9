package hypercall

// shadowPeek is XEN_DOMCTL_SHADOW_OP_PEEK, and dirtyCount the offset of stats.dirty_count in struct xen_domctl_shadow_op.
const (
	shadowPeek = 12
	dirtyCount = 36
)

// Peek is Clean, but leaves the log as it is. It also returns how many frames that has, and with a nil bitmap does nothing else.
func (x *Xen) Peek(d Domain, bitmap *Bitmap) (frames int, err error) {
	err = x.shadow(d, "read the dirty page log", func(b []byte) {
		order.PutUint32(b, shadowPeek)
		order.PutUint32(b[4:], shadowFinal)
		if bitmap != nil {
			order.PutUint64(b[16:], address(bitmap.memory))
			order.PutUint64(b[24:], bitmap.frames)
		}
	}, func(b []byte) { frames = int(order.Uint32(b[dirtyCount:])) })
	return frames, err
}

// Dirty returns how many frames have changed since the last Clean, and leaves the log as it is. Xen keeps that count itself, so without a bitmap
// to fill the cost does not depend on the size of the domain.
func (x *Xen) Dirty(d Domain) (frames int, err error) {
	err = x.shadow(d, "count its dirty pages",
		func(b []byte) { order.PutUint32(b, shadowPeek) },
		func(b []byte) { frames = int(order.Uint32(b[dirtyCount:])) })
	return frames, err
}
