package operate

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	"holdfast/xen/testbed/daemontest"
)

// watchedConsole is an open console of db.
type watchedConsole struct {
	t      *testing.T
	stream io.Writer
	output chan string
}

// watchConsole opens it on a, and takes the guest's greeting.
func watchConsole(t *testing.T, p *daemontest.Pool, console api.GuestConsole) *watchedConsole {
	stream, err := daemontest.Client(p.A.Socket).(api.GuestConsoleClient).OpenGuestConsole(t.Context(), "db", console)
	require.NoError(t, err)
	t.Cleanup(func() { _ = stream.Close() })
	c := &watchedConsole{t: t, stream: stream, output: make(chan string, 16)}
	go func() {
		buffer := make([]byte, 1024)
		for {
			n, err := stream.Read(buffer)
			if err != nil {
				return
			}
			c.output <- string(buffer[:n])
		}
	}()
	require.NotEmpty(t, c.within(time.Second))
	return c
}

// provoke sends what both simulated consoles answer.
func (c *watchedConsole) provoke() {
	_, err := io.WriteString(c.stream, "RFB 003.008\n")
	require.NoError(c.t, err)
}

// within returns the next output, or "" if none arrives in time.
func (c *watchedConsole) within(limit time.Duration) string {
	select {
	case text := <-c.output:
		return text
	case <-time.After(limit):
		return ""
	}
}

func TestConsoleOutputWaitsForItsCheckpoint(t *testing.T) {
	for _, console := range []api.GuestConsole{api.Serial, api.Screen} {
		run := func(name, level string, test func(*testing.T, *daemontest.Pool, *watchedConsole)) {
			daemontest.RunVirtual(t, console.Name()+"/"+name, func(t *testing.T) {
				p := daemontest.Start(t)
				protectOnA(p, "db", level, "")
				test(t, p, watchConsole(t, p, console))
			})
		}
		run("an idle guest gets a checkpoint for it", "ft", func(t *testing.T, p *daemontest.Pool, c *watchedConsole) {
			time.Sleep(2 * time.Minute)
			c.provoke()
			require.NotEmpty(t, c.within(100*time.Millisecond))
		})
		run("it is held until the VM is exposed", "ft", func(t *testing.T, p *daemontest.Pool, c *watchedConsole) {
			p.W.PowerOff()
			p.B.PowerOff()
			c.provoke()
			require.Empty(t, c.within(10*time.Second))
			p.W.PowerOn()
			require.NotEmpty(t, c.within(time.Minute))
		})
		run("it is dropped with its guest", "ft", func(t *testing.T, p *daemontest.Pool, c *watchedConsole) {
			p.W.PowerOff()
			p.B.PowerOff()
			c.provoke()
			time.Sleep(time.Second)
			destroyGuest(t, p.A)
			p.W.PowerOn()
			require.Empty(t, c.within(time.Minute))
		})
		run("it flows while the VM is exposed", "ft", func(t *testing.T, p *daemontest.Pool, c *watchedConsole) {
			p.B.PowerOff()
			time.Sleep(10 * time.Second)
			p.W.PowerOff()
			c.provoke()
			require.NotEmpty(t, c.within(10*time.Millisecond))
		})
		run("it flows at level ha", "ha", func(t *testing.T, p *daemontest.Pool, c *watchedConsole) {
			p.W.PowerOff()
			p.B.PowerOff()
			c.provoke()
			require.NotEmpty(t, c.within(10*time.Millisecond))
		})
	}
}
