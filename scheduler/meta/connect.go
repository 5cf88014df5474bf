package meta

import (
	"net/http"
	"reflect"

	"github.com/pingcap/errors"
	"go.uber.org/zap"
)

// connectSecurely makes etcd connect to other members with this process's Security. Otherwise etcd would read
// the authority's certificate only at its start, and would not connect to members whose URLs are from the
// time before TLS was enabled. It has no setting for that, but its HTTP transports accept another one for a
// scheme. The connections that etcd has opened before this call stay, and no revocation ends them.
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

// fieldOf returns the *T in an unexported field of an etcd server.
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
