package settings

import (
	"context"
	"fmt"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
)

// MaxMute is how long a mute may last, so that one which is forgotten ends by itself.
const MaxMute = 30 * 24 * time.Hour

// MuteKind says why notifications about something are treated differently.
type MuteKind string

// The kinds of Mute. A name has at most one of each.
const (
	// ByOperator suppresses everything about a VM, a member or the pool.
	ByOperator MuteKind = ""
	// Planned marks work on a member, such as a restart of its daemon. It suppresses the warnings that the work causes, but not outages.
	Planned MuteKind = "planned"
	// Drill suppresses nothing: the loss of the host is reported without delay, and called a drill.
	Drill MuteKind = "drill"
)

// Mute changes the notifications about a VM, a member or the pool for some time.
type Mute struct {
	Name   string    `json:"name,omitempty"` // empty: the whole pool
	Kind   MuteKind  `json:"kind,omitempty"`
	From   time.Time `json:"from,omitzero"` // set by MuteCommand
	Until  time.Time `json:"until"`
	Author string    `json:"author,omitempty"`
	Reason string    `json:"reason,omitempty"`
}

// MutesKey is that of the mutes' document.
var MutesKey = model.DocumentKey{Number: node.DocumentMutes}

type mutesDocument struct {
	Format int    `json:"format"`
	Mutes  []Mute `json:"mutes,omitempty"`
}

// Mutes returns those that are in effect.
func Mutes(n node.Documents, now time.Time) []Mute {
	var d mutesDocument
	n.Read(MutesKey, &d)
	return slices.DeleteFunc(d.Mutes, func(m Mute) bool { return !m.inEffect(now) })
}

// clockTolerance is how far a member's clock may be behind that of the one which stored a mute.
const clockTolerance = 5 * time.Minute

// inEffect also looks at the beginning, so that a clock which is behind does not bring an old mute back.
func (m Mute) inEffect(now time.Time) bool {
	return m.Until.After(now) && !m.From.After(now.Add(clockTolerance))
}

// MuteCommand returns the command that replaces the mute of the same name and kind. One whose Until is not after now only removes it.
func MuteCommand(n *node.Node, m Mute, now time.Time) (model.Command, error) {
	var d mutesDocument
	if n.Read(MutesKey, &d); d.Format > format {
		return model.Command{}, fmt.Errorf("a later release has written the pool's mutes: upgrade %s first", n.SelfName())
	}
	mutes := slices.DeleteFunc(Mutes(n, now), func(old Mute) bool { return old.Name == m.Name && old.Kind == m.Kind })
	if m.Until.After(now) {
		m.From, m.Until = now.UTC(), m.Until.UTC()
		mutes = append(mutes, m)
	}
	command := n.Write(MutesKey, mutesDocument{format, mutes})
	if len(command.Data) > model.MaxDocument {
		return model.Command{}, fmt.Errorf("the pool cannot store more than %d mutes: end some, or mute a host or the whole pool", len(mutes)-1)
	}
	return command, nil
}

// SetMute commits MuteCommand. It needs quorum, and is not for the loop.
func SetMute(ctx context.Context, n *node.Node, m Mute) error {
	return n.Rewrite(ctx, func() (model.Command, error) { return MuteCommand(n, m, time.Now()) })
}
