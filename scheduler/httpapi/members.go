package httpapi

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/meta"
)

const (
	pingBy     = time.Second
	moveLeadBy = 5 * time.Second // etcd itself stops waiting after one election timeout
	removeBy   = 10 * time.Second
)

// memberRoutes concern the scheduler group.
func (a *API) memberRoutes() []route {
	return []route{
		{"GET", "/members", a.onMember(httpMembers)},
		{"GET", "/leader", a.onMember(httpLeader)},
		{"GET", "/health", a.onMember(a.httpMembersHealth)},
		{"POST", "/leader/resign", a.onGroup(a.httpResign)},
		{"POST", "/leader/transfer/{name}", a.onGroup(a.httpTransfer)},
		{"DELETE", "/members/name/{name}", a.onGroup(a.httpRemove)},
		{"DELETE", "/members/id/{id}", a.onGroup(a.httpRemove)},
	}
}

// onGroup serves changes of the group.
func (a *API) onGroup(h func(Group, *http.Request) (any, error)) http.HandlerFunc {
	return a.onLeader(func(t *term, r *http.Request) (any, error) { return h(t.group, r) })
}

func (a *API) httpResign(group Group, r *http.Request) (any, error) {
	return "The resign command is submitted", a.Resign(r.Context(), group)
}

// Resign transfers the leadership to the member that has run for longest, of those that are up. Clients may
// not have found a recently started member yet, and would wait for timestamps.
func (a *API) Resign(ctx context.Context, group Group) error {
	members, to := group.Members(), -1
	statuses := a.askOthers(ctx, group.Self(), members)
	for i, s := range statuses {
		if s != nil && !members[i].Learner && (to < 0 || s.StartTimestamp < statuses[to].StartTimestamp) {
			to = i
		}
	}
	if to < 0 {
		return errors.New("no other member of the group is up to lead it")
	}
	return a.moveLead(ctx, group, members[to])
}

// httpTransfer transfers the leadership to the named member.
func (a *API) httpTransfer(group Group, r *http.Request) (any, error) {
	const done = "The transfer command is submitted"
	m, err := findMember(group, r)
	switch {
	case err != nil:
		return nil, err
	case m.ID == group.Self().ID:
		return done, nil
	case !a.up(r.Context(), m.ClientURLs):
		return nil, errors.Errorf("member %s is not up to lead", m.Name)
	}
	return done, a.moveLead(r.Context(), group, m)
}

func (a *API) moveLead(ctx context.Context, group Group, to meta.MemberInfo) error {
	ctx, cancel := context.WithTimeout(ctx, moveLeadBy)
	defer cancel()
	a.cfg.Logger.Info("handing the lead over", zap.String("to", to.Name))
	return group.MoveLead(ctx, to.ID)
}

// httpRemove permanently removes a member from the group.
func (a *API) httpRemove(group Group, r *http.Request) (any, error) {
	m, err := findMember(group, r)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), removeBy)
	defer cancel()
	if err := group.Remove(ctx, m.ID); err != nil {
		return nil, err
	}
	a.cfg.Logger.Info("a member was removed from the group, as asked", zap.String("name", m.Name), zap.Uint64("id", m.ID))
	return "removed, pd: " + m.Name, nil
}

// addressRoutes concern the addresses of the scheduler group.
func (a *API) addressRoutes() []route {
	return []route{{"POST", "/members/name/{name}/peer-urls", a.onGroup(a.httpSetPeerURLs)}}
}

// httpSetPeerURLs registers the URLs in the body, which is a list, for a member.
func (a *API) httpSetPeerURLs(group Group, r *http.Request) (any, error) {
	m, err := findMember(group, r)
	if err != nil {
		return nil, err
	}
	var urls []string
	if err := readJSON(r, &urls); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), moveLeadBy)
	defer cancel()
	if err := group.SetPeerURLs(ctx, m.ID, urls); err != nil {
		return nil, err
	}
	a.cfg.Logger.Info("a member was registered at other URLs, as asked", zap.String("name", m.Name), zap.Strings("peer-urls", urls))
	return m.Name + " is registered at " + strings.Join(urls, ", "), nil
}

// findMember parses {name} or {id}.
func findMember(group Group, r *http.Request) (meta.MemberInfo, error) {
	name, id := r.PathValue("name"), r.PathValue("id")
	for _, m := range group.Members() {
		if (name != "" && m.Name == name) || (id != "" && strconv.FormatUint(m.ID, 10) == id) {
			return m, nil
		}
	}
	return meta.MemberInfo{}, notFound("not found, pd: %s", name+id)
}

func memberOf(m meta.MemberInfo) api.Member {
	return api.Member{Name: m.Name, ID: m.ID, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs}
}

func httpMembers(group Group, w http.ResponseWriter) {
	var res api.Members
	res.Header.ClusterID = group.ClusterID()
	for _, m := range group.Members() {
		res.Members = append(res.Members, memberOf(m))
	}
	if m, ok := group.Leader(); ok {
		leader := memberOf(m)
		res.Leader = &leader
	}
	if m, ok := group.EtcdLeader(); ok {
		leader := memberOf(m)
		res.EtcdLeader = &leader
	}
	writeJSON(w, http.StatusOK, res)
}

func httpLeader(group Group, w http.ResponseWriter) {
	m, ok := group.Leader()
	if !ok {
		writeJSON(w, http.StatusServiceUnavailable, errtext.NoLeader)
		return
	}
	writeJSON(w, http.StatusOK, memberOf(m))
}

func (a *API) httpMembersHealth(group Group, w http.ResponseWriter) {
	writeJSON(w, http.StatusOK, a.AskMembers(context.Background(), group))
}

// AskMembers checks whether each other member answers within a short time.
func (a *API) AskMembers(ctx context.Context, group Group) []api.MemberHealth {
	members := group.Members()
	res := make([]api.MemberHealth, len(members))
	for i, status := range a.askOthers(ctx, group.Self(), members) {
		m := members[i]
		res[i] = api.MemberHealth{Name: m.Name, ID: m.ID, ClientURLs: m.ClientURLs, Health: status != nil}
		switch {
		case m.ID == group.Self().ID:
			res[i].Health, res[i].Space, res[i].Encryption = true, spaceOf(group), a.encryption()
			res[i].CertificateEnds = a.cfg.Security.Expiry().Announced(time.Now())
			a.ownHealth(&res[i])
		case status != nil:
			res[i].Space, res[i].CertificateEnds = status.Space, status.CertificateEnds
			res[i].Safeguards, res[i].Grants = status.Safeguards, status.Grants
			res[i].Encryption, res[i].Sought = status.Encryption, status.Sought
		}
	}
	return res
}

// askOthers returns the status of each member except self; nil for those that do not answer within a short
// time.
func (a *API) askOthers(ctx context.Context, self meta.MemberInfo, members []meta.MemberInfo) []*api.Status {
	res := make([]*api.Status, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		if m.ID != self.ID {
			asking.Go(func() { res[i] = a.AskStatus(ctx, m.ClientURLs) })
		}
	}
	asking.Wait()
	return res
}

// AskStatus returns the status of a scheduler; nil if none of its URLs answers within a short time.
func (a *API) AskStatus(ctx context.Context, urls []string) *api.Status {
	ctx, cancel := context.WithTimeout(ctx, pingBy)
	defer cancel()
	transport := a.cfg.Security.Transport()
	transport.DisableKeepAlives = true
	for _, url := range urls {
		res, err := a.get(ctx, transport, url, "/status")
		if err != nil {
			continue
		}
		status := new(api.Status)
		err = json.NewDecoder(http.MaxBytesReader(nil, res.Body, longestBody)).Decode(status)
		if res.Body.Close() == nil && err == nil && res.StatusCode == http.StatusOK {
			return status
		}
	}
	return nil
}

// up reports whether a scheduler answers within a short time at any of the URLs.
func (a *API) up(ctx context.Context, urls []string) bool {
	ctx, cancel := context.WithTimeout(ctx, pingBy)
	defer cancel()
	return a.ping(ctx, a.cfg.Security.Transport(), urls)
}

// PingSelf reports whether this scheduler answers before ctx ends at any of the URLs on which it listens.
func (a *API) PingSelf(ctx context.Context, urls []string) bool {
	return a.ping(ctx, a.cfg.Security.OwnTransport(), urls)
}

func (a *API) ping(ctx context.Context, transport *http.Transport, urls []string) bool {
	transport.DisableKeepAlives = true
	for _, url := range urls {
		res, err := a.get(ctx, transport, url, "/ping")
		if err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK {
			return true
		}
	}
	return false
}

// get sends a request to a scheduler.
func (a *API) get(ctx context.Context, transport *http.Transport, url, path string) (*http.Response, error) {
	url = strings.TrimSuffix(a.cfg.Security.URL(url), "/") + api.Prefix + path
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	return transport.RoundTrip(req)
}
