package recovery

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"holdfast/engine/model"
)

func TestAcksAreMerged(t *testing.T) {
	type acks = []model.Message
	for name, c := range map[string]struct{ made, sent acks }{
		"alone":          {acks{{Seq: 1}}, acks{{Seq: 1}}},
		"progress":       {acks{{Seq: 1}, {Seq: 2}, {Seq: 3}}, acks{{Seq: 3}}},
		"a new point":    {acks{{Seq: 1}, {Seq: 1, Epoch: 1}, {Seq: 2, Epoch: 1}}, acks{{Seq: 1}, {Seq: 2, Epoch: 1}}},
		"an error":       {acks{{Flags: model.FlagError}, {Seq: 1}}, acks{{Flags: model.FlagError}, {Seq: 1}}},
		"another stream": {acks{{Seq: 1}, {Seq: 1, Session: 2}}, acks{{Seq: 1}, {Seq: 1, Session: 2}}},
		"another life":   {acks{{Seq: 1}, {Seq: 1, ID: 2}}, acks{{Seq: 1}, {Seq: 1, ID: 2}}},
		"another host":   {acks{{Seq: 1}, {Seq: 1, To: 2}}, acks{{Seq: 1}, {Seq: 1, To: 2}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var a Acks
			for range 2 { // the second batch needs a timer of its own
				out := make(chan model.Message, len(c.made))
				for _, m := range c.made {
					a.Send(model.LinkManagement, &m, func(_ model.Link, m *model.Message) { out <- *m })
				}
				time.Sleep(batchTime)
				synctest.Wait()
				var sent acks
				for len(out) > 0 {
					sent = append(sent, <-out)
				}
				assert.Equal(t, c.sent, sent, name)
			}
		})
	}
}
