package node

import (
	"time"

	"holdfast/engine/model"
)

// The range of the pool's failure detection time. The default is also the most: the timeouts of connections and of acknowledgements
// are made for it, and only a machine's timeout multiplier extends them all.
const (
	MinFailureDetection     = 200 * time.Millisecond
	DefaultFailureDetection = 2 * time.Second
)

// FailureDetection is the pool's document with the silence after which a member counts as failed.
type FailureDetection struct {
	Milliseconds uint32 `json:"milliseconds,omitempty"` // 0: the default
}

// FailureDetectionKey is the key of that document.
var FailureDetectionKey = model.DocumentKey{Number: DocumentFailureDetection}

// FailureDetection returns the pool's setting, before this machine's timeout multiplier.
func (n *Node) FailureDetection() time.Duration {
	var stored FailureDetection
	if !n.Read(FailureDetectionKey, &stored) || stored.Milliseconds == 0 {
		return DefaultFailureDetection
	}
	// A later release may allow more.
	return min(max(time.Duration(stored.Milliseconds)*time.Millisecond, MinFailureDetection), DefaultFailureDetection)
}

func (n *Node) noticeFailureDetection(notice *model.Notice) {
	key := model.DocumentKey{Node: notice.Node, VM: notice.VM, Number: notice.Number}
	if notice.Kind == model.NoticeDocument && key == FailureDetectionKey {
		n.Soon(n.applyFailureDetection)
	}
}

// applyFailureDetection has the engine follow the pool's setting. The engine's configured timing stands for the default, and shrinks
// in proportion, which keeps the machine's timeout multiplier in effect.
func (n *Node) applyFailureDetection() {
	detection := n.FailureDetection()
	if detection == n.detection {
		return
	}
	n.detection = detection
	interval := n.cfg.Engine.Timing.Heartbeat.Microseconds() * detection.Milliseconds() / DefaultFailureDetection.Milliseconds()
	n.Step(&model.Event{Kind: model.EventHeartbeatInterval, Count: uint32(interval)})
}
