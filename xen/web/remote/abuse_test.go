package remote_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"

	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

func TestCallersCannotOutlastOrFlood(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.keepConnections()
		viewer, links := p.bearer("night-shift", "viewer"), 0
		for range 40 {
			if viewer.post(rpc.AccessCreateLinkProcedure, "{}").StatusCode == ok {
				links++
			}
		}
		assert.Equal(t, 30, links)
		_, r := p.open(p.link(p.A, "night-shift", "").Url)
		assert.Equal(t, http.StatusTooManyRequests, r.StatusCode, "a log-in is an event too")

		admin := p.browser(p.A, "it", "admin")
		assert.Equal(t, http.StatusBadRequest, admin.post(rpc.PoolDoProcedure, `{"clear": {}, "orderId": "`+strings.Repeat("x", 129)+`"}`).StatusCode)
		time.Sleep(5 * time.Second)
		var link v1.CreateLinkResponse
		require.NoError(t, protojson.Unmarshal([]byte(admin.post(rpc.AccessCreateLinkProcedure, `{"user": "root"}`).body), &link))
		second, _ := p.open(link.Url)
		assert.Equal(t, admin.whoAmI().Expires.AsTime(), second.whoAmI().Expires.AsTime())
	})
}

func TestLogOutReachesAMemberThatWasDown(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		atA := p.browser(p.A, "it", "admin")
		atB, _ := p.open(atA.handOff(p.B))
		require.Equal(t, ok, atB.status())
		p.B.Stop()
		atA.post(rpc.AccessLogOutProcedure, "{}")
		p.A.Stop() // only the witness can tell b
		p.B.Start()
		time.Sleep(5 * time.Second)
		assert.Equal(t, unauthorized, atB.status())
	})
}

func TestNothingComesBack(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		link, ledger := p.link(p.A, "it", "admin").Url, filepath.Join(filepath.Dir(p.A.Socket), "a", "sessions.json")
		require.True(t, p.opens(link))
		time.Sleep(2 * time.Second)
		require.NoError(t, os.Remove(ledger))
		p.restart(p.A)
		fresh := p.link(p.A, "it", "").Url
		assert.False(t, p.opens(link), "a spent link, after the record of it is lost")

		require.NoError(t, os.Mkdir(ledger, 0o700))
		assert.False(t, p.opens(fresh), "a link whose use cannot be recorded")
		require.NoError(t, os.Remove(ledger))

		browser := p.browser(p.A, "it", "")
		p.set("remote.enabled", "off")
		time.Sleep(2 * time.Second)
		p.set("remote.enabled", "on")
		assert.Equal(t, ok, p.browser(p.A, "it", "").status())
		assert.Equal(t, unauthorized, browser.status(), "members may have come and gone while it was off")
	})
}

func TestBrowserGetsNoPasswordFromAGuestsFile(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.B.WriteConfig("pacs", "name = 'pacs'\ntype = 'pvh'\nkernel = '/boot/guest'\nmemory = 64\ndisk = [ 'script=block-iscsi,vdev=xvda,target=iqn=x:hunter2' ]\n")
		const order = `{"dryRun": true, "protectGuest": {"vm": "pacs", "on": "b", "level": "ha", "boot": true}}`
		assert.Contains(t, p.bearer("it", "admin").post(rpc.PoolDoProcedure, order).body, "hunter2")
		for _, c := range []caller{p.browser(p.A, "it", ""), p.browser(p.B, "it", "")} {
			body := c.post(rpc.PoolDoProcedure, order).body
			assert.Contains(t, body, "Its configuration cannot be used")
			assert.NotContains(t, body, "hunter2")
		}
	})
}
