package server

import (
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/registration"
)

// fill sets each number to a greater one than the last, and each key to k, so that the request is valid.
func fill(v reflect.Value, last *uint64) {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		fill(v.Elem(), last)
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); !strings.HasPrefix(f.Name, "XXX_") && f.Name != "Context" && f.Name != "Cf" {
				fill(v.Field(i), last)
			}
		}
	case reflect.Uint64:
		*last++
		v.SetUint(*last)
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes([]byte("k"))
		}
	}
}

// Each method has a name and, if it takes latches or writes without reading, is known as one that writes.
func TestMethodsAreDescribed(t *testing.T) {
	s := NewServer(newStandalone(t, memdb.New()), Dependencies{})
	for of, m := range methods {
		require.NotEmpty(t, m.name, "method %d", of)
		if m.request == nil {
			continue
		}
		req := m.request()
		fill(reflect.ValueOf(req), new(uint64))
		r := newReceived(method(of), req)
		if task := s.newTask(r); task.Latched() || task.Blind() && !task.Refused() {
			require.True(t, m.writes, m.name)
		}
		isTxn := strings.HasPrefix(m.name, "kv_")
		require.Equal(t, isTxn, m.data == registration.TxnData, m.name)
	}
}

// Clients can call each command, and send it in a stream if the protocol has a field for it.
func TestEveryCommandIsServed(t *testing.T) {
	s := NewServer(newStandalone(t, memdb.New()), Dependencies{})
	commandOf := func(of reflect.Type) (request.Request, bool) {
		req, ok := reflect.New(of.Elem()).Interface().(request.Request)
		if !ok {
			return req, false
		}
		command, _ := commands.For(&s.rules, req, time.Time{})
		return req, command != nil
	}
	called, sent := 0, 0
	service := reflect.TypeFor[tikvpb.TikvServer]()
	for i := range service.NumMethod() {
		m := service.Method(i)
		if m.Type.NumIn() != 2 || m.Type.In(1).Kind() != reflect.Pointer {
			continue // a stream
		}
		if req, ok := commandOf(m.Type.In(1)); ok {
			called++
			answer := reflect.ValueOf(s).MethodByName(m.Name).Call([]reflect.Value{
				reflect.ValueOf(t.Context()), reflect.ValueOf(req),
			})
			err, _ := answer[1].Interface().(error)
			require.NotEqual(t, codes.Unimplemented, status.Code(err), m.Name)
		}
	}
	for _, wrapper := range (&streamRequest{}).XXX_OneofWrappers() {
		field := reflect.TypeOf(wrapper).Elem().Field(0)
		if _, ok := commandOf(field.Type); ok {
			sent++
			number, err := strconv.Atoi(strings.Split(field.Tag.Get("protobuf"), ",")[1])
			require.NoError(t, err)
			require.NotEqual(t, otherMethod, methodOf(protowire.Number(number)), field.Name)
		}
	}
	require.Greater(t, called, 20)
	require.Greater(t, sent, 20)
}
