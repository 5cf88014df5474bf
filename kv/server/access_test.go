package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"reflect"
	"sync/atomic"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
)

// Every method has a rule, so that a new one cannot be called without a decision about its callers.
func TestEveryMethodHasARule(t *testing.T) {
	g := NewGRPC(NewServer(newStandalone(t, memdb.New()), Dependencies{}), GRPCConfig{})
	defer g.Stop(t.Context())
	n := 0
	for service, info := range g.grpc.GetServiceInfo() {
		for _, m := range info.Methods {
			_, known := methodRules["/"+service+"/"+m.Name]
			require.True(t, known, "/%s/%s has no rule", service, m.Name)
			n++
		}
	}
	require.Len(t, methodRules, n, "a method was removed")
}

// calledBy is the context of a request from the owner of a certificate.
func calledBy(t *testing.T, name string) context.Context {
	cert := &x509.Certificate{Subject: pkix.Name{CommonName: name}}
	info := credentials.TLSInfo{State: tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert}}}
	return peer.NewContext(t.Context(), &peer.Peer{AuthInfo: info})
}

func newGuarded(t *testing.T, mode access.Mode, grants ...access.Grant) *Server {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	files, err := a.Issue("store", "127.0.0.1")
	require.NoError(t, err)
	security, err := rpc.NewSecurity(files, zap.NewNop())
	require.NoError(t, err)
	table := access.Table{}
	for _, g := range append(grants, access.Grant{Certificate: "root", Right: access.Admin}) {
		table, err = table.With(g)
		require.NoError(t, err)
	}
	table, err = table.In(mode)
	require.NoError(t, err)
	rules := table.Rules(nil)
	return NewServer(newStandalone(t, memdb.New()), Dependencies{
		Access: Access{
			Security: security, Rules: func() *access.Rules { return rules }, Refusals: new(access.Refusals),
			Logger: zap.NewNop(),
		},
	})
}

// requests returns a request for each command, by the name of its method, with a key in each field for keys.
func requests(t *testing.T, s *Server) map[string]request.Request {
	all := make(map[string]request.Request)
	service := reflect.TypeFor[tikvpb.TikvServer]()
	for i := range service.NumMethod() {
		m := service.Method(i)
		if m.Type.NumIn() != 2 || m.Type.In(1).Kind() != reflect.Pointer {
			continue // a stream
		}
		req, ok := reflect.New(m.Type.In(1).Elem()).Interface().(request.Request)
		if !ok {
			continue
		}
		if command, _ := commands.For(&s.rules, req, s.now()); command != nil {
			fill(reflect.ValueOf(req), new(uint64))
			fillLists(reflect.ValueOf(req).Elem())
			if lock, ok := req.(*kvrpcpb.PessimisticLockRequest); ok {
				lock.Mutations[0].Op = kvrpcpb.Op_PessimisticLock
			}
			if _, ok := req.(*kvrpcpb.RawCoprocessorRequest); ok {
				req = atomicOf(atomicpb.Request{Start: 1, Writes: []atomicpb.Write{{Key: []byte("k")}}})
			}
			all[m.Name] = req
		}
	}
	require.Greater(t, len(all), 20)
	return all
}

func atomicOf(q atomicpb.Request) *kvrpcpb.RawCoprocessorRequest {
	return &kvrpcpb.RawCoprocessorRequest{CoprName: atomicpb.Name, Data: q.Encode()}
}

// fillLists puts one element into each list of keys, pairs, mutations or ranges, and removes the TTL, which
// the server would reject.
func fillLists(v reflect.Value) {
	for i := range v.NumField() {
		list := v.Field(i)
		if v.Type().Field(i).Name == "Ttl" {
			list.SetZero()
		}
		if list.Kind() != reflect.Slice || list.Type().Elem().Kind() <= reflect.Uint64 {
			continue
		}
		one := reflect.New(list.Type().Elem()).Elem()
		fill(one, new(uint64))
		list.Set(reflect.Append(list, one))
	}
}

func (s *Server) call(ctx context.Context, method string, req request.Request) (string, error) {
	out := reflect.ValueOf(s).MethodByName(method).Call([]reflect.Value{reflect.ValueOf(ctx), reflect.ValueOf(req)})
	err, _ := out[1].Interface().(error)
	return fmt.Sprint(out[0].Interface()), err
}

// No command serves a client without grants. A command that names no keys uses those of its region.
func TestEveryCommandIsChecked(t *testing.T) {
	s := newGuarded(t, access.Enforced, access.Grant{Certificate: "reader", Right: access.Read},
		access.Grant{Certificate: "other", Right: access.Write, Prefix: access.Prefix("other/")})
	for method, req := range requests(t, s) {
		for _, name := range []string{"nobody", "other"} {
			answer, err := s.call(calledBy(t, name), method, req)
			require.NoError(t, err, method)
			require.Contains(t, answer, "permission denied: certificate '"+name+"' may not", method)
		}
		answer, _ := s.call(calledBy(t, "root"), method, req)
		require.NotContains(t, answer, "permission denied", method)
		answer, _ = s.call(calledBy(t, "store"), method, req)
		require.NotContains(t, answer, "permission denied", method)
	}
	for method, req := range map[string]request.Request{
		"KvResolveLock":         &kvrpcpb.ResolveLockRequest{StartVersion: 1},
		"KVPessimisticRollback": &kvrpcpb.PessimisticRollbackRequest{StartVersion: 1, ForUpdateTs: 1},
		"MvccGetByStartTs":      &kvrpcpb.MvccGetByStartTsRequest{StartTs: 1},
	} {
		answer, err := s.call(calledBy(t, "nobody"), method, req)
		require.NoError(t, err, method)
		require.Contains(t, answer, "permission denied: certificate 'nobody' may not", method)
	}
	answer, err := s.call(calledBy(t, "reader"), "RawGet", &kvrpcpb.RawGetRequest{Key: []byte("k")})
	require.NoError(t, err)
	require.NotContains(t, answer, "permission denied")
	answer, err = s.call(calledBy(t, "reader"), "RawPut", &kvrpcpb.RawPutRequest{Key: []byte("k"), Value: []byte("v")})
	require.NoError(t, err)
	require.Contains(t, answer, "may not write this cluster's keys")
}

// Neither a full disk nor a drain switches the check off, also for requests that may use the last space of a
// disk. A write without a grant never reaches the storage.
func TestGrantsHoldInAStoreInTrouble(t *testing.T) {
	s := newGuarded(t, access.Enforced)
	var writes atomic.Int64
	full := &hooked{Storage: s.storage}
	full.write = func(_ context.Context, _ storage.Target, _ []storage.Modify, done func(error)) {
		writes.Add(1)
		done(&region.DiskFullError{})
	}
	s.storage = full
	urgent := &kvrpcpb.Context{DiskFullOpt: kvrpcpb.DiskFullOpt_AllowedOnAlreadyFull}
	answer, err := s.call(calledBy(t, "root"), "RawPut", &kvrpcpb.RawPutRequest{Key: []byte("k"), Value: []byte("v")})
	require.NoError(t, err)
	require.Contains(t, answer, "disk_full")
	from, err := s.newCaller(urgent)
	require.NoError(t, err)
	check := func() {
		for method, req := range requests(t, s) {
			reflect.ValueOf(req).Elem().FieldByName("Context").Set(reflect.ValueOf(urgent))
			answer, err := s.call(calledBy(t, "nobody"), method, req)
			require.NoError(t, err, method)
			require.Contains(t, answer, "permission denied: certificate 'nobody' may not", method)
		}
		st := &stream{server: s, ctx: t.Context(), caller: rpc.Caller{Name: "nobody"}}
		err := st.gather(&callerBatch{caller: from}, &frame{method: rawDelete, key: []byte("k")}, 1, s.deps.Wall())
		require.ErrorContains(t, err, "permission denied")
	}
	check()
	s.Drain()
	check()
	require.EqualValues(t, 1, writes.Load())
}

// An audit serves what no grant allows, and counts it.
func TestAnAuditServes(t *testing.T) {
	s := newGuarded(t, access.Audit)
	for range 2 {
		answer, err := s.call(calledBy(t, "shop"), "RawPut", &kvrpcpb.RawPutRequest{Key: []byte("k"), Value: []byte("v")})
		require.NoError(t, err)
		require.Empty(t, answer)
	}
	seen := s.access.Refusals.Recent(s.deps.Wall())
	require.Len(t, seen, 1)
	require.Equal(t, "shop", seen[0].Certificate)
	require.Equal(t, "write this cluster's keys", seen[0].May)
	require.EqualValues(t, 2, seen[0].Count)
}

// Methods without keys have their own rules.
func TestMethodRules(t *testing.T) {
	s := newGuarded(t, access.Enforced, access.Grant{Certificate: "shop", Right: access.Write})
	for _, tc := range []struct {
		name, method string
		want         codes.Code
	}{
		{"shop", "/tikvpb.Tikv/BatchRaft", codes.PermissionDenied},
		{"root", "/tikvpb.Tikv/BatchRaft", codes.PermissionDenied},
		{"store", "/tikvpb.Tikv/BatchRaft", codes.OK},
		{"shop", "/shoal.Backup/Read", codes.PermissionDenied},
		{"root", "/shoal.Backup/Read", codes.OK},
		{"shop", "/tikvpb.Tikv/Unknown", codes.PermissionDenied},
		{"nobody", "/tikvpb.Tikv/GetStoreSafeTS", codes.OK},
		{"nobody", "/tikvpb.Tikv/BatchCommands", codes.OK},
	} {
		err := s.access.check(calledBy(t, tc.name), tc.method, nil)
		require.Equal(t, tc.want, status.Code(err), "%+v: %v", tc, err)
	}
}
