package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/xen/base/names"
	"holdfast/xen/base/password"
	"holdfast/xen/member"
	"holdfast/xen/member/cabling"
	"holdfast/xen/web/console"
	"holdfast/xen/web/remote"
)

// pagePath precedes the names of the page's calls. They are only for the console's setup.js, so they are not in the API's schema.
const pagePath = "/holdfast.v1.Setup/"

func (s *service) newPage() *remote.Guarded {
	return &remote.Guarded{
		Log:     s.Log,
		Accepts: s.isSetupPassword,
		Calls: map[string]remote.GuardedCall{
			pagePath + "Describe": step(s, false, s.describe),
			pagePath + "Create":   step(s, false, s.create),
			pagePath + "Contact":  step(s, false, s.contact),
			pagePath + "Plan":     step(s, false, s.plan),
			pagePath + "Join":     step(s, false, s.join),
		},
		Files: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/" || r.URL.Path == "/index.html" {
				r.URL.Path = "/setup.html"
			}
			console.Handler().ServeHTTP(w, r)
		}),
	}
}

// isSetupPassword checks the page's password. On a machine from the image that is root's, so one that root has replaced must stop working.
func (s *service) isSetupPassword(given string) bool {
	hash, err := member.ReadSetupPassword(s.ConfigFile)
	if err != nil {
		s.Log.Error("cannot check a password", "error", err)
		return false
	}
	if _, err := os.Stat(s.path(receiptFile)); err != nil {
		return password.Matches(hash, given)
	}
	if !s.System.IsRootPassword(given) {
		return false
	}
	if !password.Matches(hash, given) { // the stored hash becomes the first password of a new pool
		if err := member.ReplaceFile(member.SetupPasswordPath(s.ConfigFile), []byte(password.Hash(given)), 0o600); err != nil {
			s.Log.Error("cannot store the set-up password", "error", err)
			return false
		}
	}
	return true
}

// candidate is a machine that is in no pool.
type candidate struct {
	Name string      `json:"name"`
	Role member.Role `json:"role"`
}

func (s *service) describe(context.Context, struct{}) (candidate, error) {
	return candidate{s.Name, s.Role}, nil
}

// prepare returns the configuration with which the machine would become a member, or why it cannot.
func (s *service) prepare() (member.Config, error) {
	config, err := s.readConfig()
	if err == nil && s.Role == member.Host {
		config.Disks.Folder = cmp.Or(config.Disks.Folder, filepath.Join(s.State, "disks"))
		config.BackupRoots = cmp.Or(config.BackupRoots, &[]string{"/mnt"})
		err = s.System.FindXen()
	}
	return config, cmp.Or(err, names.Check(s.Name))
}

type createRequest struct {
	Pool string `json:"pool"`
}

func (s *service) create(ctx context.Context, r createRequest) (*handOver, error) {
	if s.Role != member.Host {
		return nil, errors.New("a witness cannot create a pool. Create it on a host, and then join it here")
	}
	config, err := s.prepare()
	if err := cmp.Or(err, names.Check(r.Pool), config.Network.CheckLocal()); err != nil {
		return nil, err
	}
	// An open invitation is what marks a pool as new. Nobody learns the secret of this one.
	identity, _, err := member.Found(r.Pool, s.Name, config.Network, time.Now(), member.Host)
	if err != nil {
		return nil, err
	}
	return s.enter(ctx, config, identity)
}

// joinPlan is what a join would do. The page shows it, and sends back what the user has agreed to.
type joinPlan struct {
	Pool    string `json:"pool"`
	Sponsor string `json:"sponsor"`
	// Replace says that the machine takes the place of an unreachable member with its name.
	Replace bool   `json:"replace"`
	Links   []link `json:"links"`
}

// plan changes nothing that lasts.
func (s *service) plan(ctx context.Context, through sponsorLogin) (*joinPlan, error) {
	config, err := s.prepare()
	if err != nil {
		return nil, err
	}
	var local cabling.Report
	var probe errgroup.Group
	probing, endProbe := context.WithCancel(ctx)
	if s.Role == member.Host {
		probe.Go(func() (err error) {
			local, err = s.System.Probe(probing, linkAddresses(config.Network))
			return err
		})
	}
	var found survey
	err = s.ask(ctx, through, surveyPath, candidate{s.Name, s.Role}, &found)
	endProbe()
	if err := cmp.Or(err, probe.Wait()); err != nil {
		return nil, err
	}
	links, err := planLinks(s.Ranges, local, found)
	return &joinPlan{Pool: found.Pool, Sponsor: found.Sponsor, Replace: found.Replace, Links: links}, err
}

type joinRequest struct {
	sponsorLogin
	joinPlan
}

func (s *service) join(ctx context.Context, r joinRequest) (*handOver, error) {
	config, err := s.prepare()
	if err != nil {
		return nil, err
	}
	var invitation string
	if err := s.ask(ctx, r.sponsorLogin, invitePath, inviteRequest{candidate{s.Name, s.Role}, r.Replace, r.Links}, &invitation); err != nil {
		return nil, err
	}
	token, err := member.ParseToken(invitation)
	if err != nil {
		return nil, err
	}
	for _, name := range cabling.Links {
		var end cabling.End // the zero one removes what an earlier attempt has left
		if at := slices.IndexFunc(r.Links, func(l link) bool { return l.Name == name }); at >= 0 {
			end = r.Links[at].Local
		}
		if err := s.assign(&config.Network, name, end); err != nil {
			return nil, err
		}
	}
	if err := cmp.Or(config.Check(), config.Network.CheckLocal()); err != nil {
		return nil, err
	}
	identity, err := member.Join(ctx, token, s.Name, config.Network.Addresses())
	if err != nil {
		return nil, fmt.Errorf("%w. Start over to try again", err)
	}
	return s.enter(ctx, config, identity)
}
