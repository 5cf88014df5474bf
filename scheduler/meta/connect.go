package meta

import (
	"net/http"
	"reflect"
	"slices"

	"github.com/pingcap/errors"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
	"go.uber.org/zap"
)

// connectSecurely makes etcd connect to other members with this process's Security. Otherwise etcd would read
// the authority's certificate only at its start, and would not connect to members whose URLs are from the
// time before TLS was enabled. It has no setting for that, but its HTTP transports accept another one for a
// scheme.
func (n *Member) connectSecurely() {
	if !n.cfg.Security.Enabled() {
		return
	}
	transports, err := memberTransports(n.etcd.Server)
	if err != nil {
		n.cfg.Logger.Warn("connections to other schedulers take a changed authority only after a restart", zap.Error(err))
		return
	}
	for _, t := range transports {
		secure := t.Clone()
		secure.TLSClientConfig, secure.DialTLSContext = nil, n.cfg.Security.DialTLS(t.DialContext, "")
		n.ports.members = append(n.ports.members, secure)
		t.RegisterProtocol("http", &encrypting{secure})
		t.RegisterProtocol("https", &encrypting{secure})
	}
}

// reconnect ends the streams that etcd has opened with its own settings, while it started. It receives raft
// messages on them: no revocation would end these streams, and leaderWatch would miss their messages.
//
// Meanwhile etcd may apply a change of members. It changes its list before its transport, so reading the list
// again afterwards finds each change that this function has undone.
func (n *Member) reconnect() {
	transport, err := fieldOf[rafthttp.Transport](n.etcd.Server, "r", "transport")
	if err != nil {
		n.cfg.Logger.Warn("a revocation does not end the first connections to other schedulers", zap.Error(err))
		return
	}
	defer func() {
		// etcd stops as soon as a member answers that this one was removed, and AddPeer then panics.
		if r := recover(); r != nil && r != "transport stopped" {
			panic(r)
		}
	}()
	group := n.etcd.Server.Cluster()
	for _, member := range group.Members() {
		id := member.ID
		if id == n.etcd.Server.MemberID() {
			continue
		}
		for set := []string(nil); ; {
			m := group.Member(id)
			if m != nil && slices.Equal(set, m.PeerURLs) {
				break
			}
			transport.RemovePeer(id)
			if m == nil {
				break
			}
			set = m.PeerURLs
			transport.AddPeer(id, set)
		}
	}
}

// memberTransports returns the transports with which an etcd server connects to other members. They are in
// unexported fields.
func memberTransports(server any) ([]*http.Transport, error) {
	var found []*http.Transport
	for _, path := range [][]string{{"peerRt"}, {"r", "transport", "streamRt"}, {"r", "transport", "pipelineRt"}} {
		t, err := fieldOf[http.Transport](server, path...)
		if err != nil {
			return nil, err
		}
		found = append(found, t)
	}
	return found, nil
}

// fieldOf returns the *T in an unexported field of an etcd server, or the address of a field of type T.
func fieldOf[T any](server any, path ...string) (*T, error) {
	v := reflect.ValueOf(server)
	for _, name := range path {
		for v.Kind() == reflect.Interface || v.Kind() == reflect.Pointer {
			v = v.Elem()
		}
		if v.Kind() != reflect.Struct || !v.FieldByName(name).IsValid() {
			return nil, errors.Errorf("this version of etcd has no %v", path)
		}
		v = v.FieldByName(name)
	}
	if v.CanAddr() && v.Type() == reflect.TypeFor[T]() {
		v = v.Addr()
	}
	if v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	if !v.IsValid() || v.Type() != reflect.TypeFor[*T]() {
		return nil, errors.Errorf("in this version of etcd %v is no %v", path, reflect.TypeFor[T]())
	}
	return (*T)(v.UnsafePointer()), nil
}

// encrypting sends requests over TLS, whatever their scheme is.
type encrypting struct{ *http.Transport }

// RoundTrip implements http.RoundTripper.
func (e *encrypting) RoundTrip(req *http.Request) (*http.Response, error) {
	to := *req.URL
	to.Scheme = "https"
	req = req.WithContext(req.Context()) // a copy: a transport does not change its request
	req.URL = &to
	return e.Transport.RoundTrip(req)
}
