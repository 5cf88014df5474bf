package request

import (
	"fmt"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// APIVersionError rejects a request of an API version that the cluster does not serve. Its text begins like
// TiKV's, because clients show the text to their users, who search for these words.
type APIVersionError struct {
	Cmd string
	// Version is that of the request, and Holds the cluster's kind of data.
	Version keyspace.Layout
	Holds   registration.Data
}

func (e *APIVersionError) Error() string {
	stored, remedy := keyspace.V1, fmt.Sprintf("this cluster holds %s data of API version 1: use a client without "+
		"API version 2, or another cluster", e.Holds)
	switch e.Holds {
	case registration.TxnData:
		remedy = "this cluster holds transactional data of API version 1: use a client without API version 2, or let an " +
			"administrator change the cluster with `shoal ctl data keyspaces`"
	case registration.KeyspaceData:
		stored, remedy = keyspace.V2, "this cluster has keyspaces, and serves raw keys only to clients with API version 2"
	}
	return fmt.Sprintf("Api version in request does not match with TiKV storage, cmd: %s, storage: %s, request: %s; %s",
		e.Cmd, stored, e.Version, remedy)
}

// ErrorCode implements errcode.Coder.
func (*APIVersionError) ErrorCode() errcode.Code { return errcode.OtherData }

// KeyspaceDisabledError rejects a read or a write of a keyspace that an administrator has disabled.
type KeyspaceDisabledError struct{ Name string }

func (e *KeyspaceDisabledError) Error() string {
	return fmt.Sprintf("keyspace %q is disabled: `shoal ctl keyspace enable %s` enables it", e.Name, e.Name)
}

// ErrorCode implements errcode.Coder.
func (*KeyspaceDisabledError) ErrorCode() errcode.Code { return errcode.Disabled }

// KeyspaceDeletedError rejects a request of a client that has opened a keyspace before its deletion. Its text
// begins like that of the scheduler for an unknown name.
type KeyspaceDeletedError struct{ ID uint32 }

func (e *KeyspaceDeletedError) Error() string {
	return fmt.Sprintf("keyspace does not exist: an administrator has deleted the keyspace with the ID %d", e.ID)
}

// ErrorCode implements errcode.Coder.
func (*KeyspaceDeletedError) ErrorCode() errcode.Code { return errcode.NoKeyspace }

// KeyspaceFullError rejects a write that adds data to a keyspace at its quota. It is final. Clients would
// repeat the region error DiskFull for minutes, and that would not help.
type KeyspaceFullError struct {
	Name  string
	Quota uint64
}

func (e *KeyspaceFullError) Error() string {
	return fmt.Sprintf("keyspace %q is full: it has used its quota of %d bytes. Delete keys, or let an administrator raise "+
		"the quota with `shoal ctl keyspace limit %s --space SIZE`", e.Name, e.Quota, e.Name)
}

// ErrorCode implements errcode.Coder.
func (*KeyspaceFullError) ErrorCode() errcode.Code { return errcode.Full }

// KeyModeError rejects a request with a key of another mode (keyspace.Mode). Its text begins like TiKV's.
type KeyModeError struct {
	Cmd string
	Key []byte
	// Version is that of the request.
	Version keyspace.Layout
	// Endless is set if Key is the start of a range that has no end.
	Endless bool
}

func (e *KeyModeError) Error() string {
	remedy := "keys that begin with r or x belong to keyspaces, and need a client with API version 2"
	switch {
	case e.Endless:
		remedy = "the range from this key has no end key: in API version 2, set one, such as the end of the keyspace"
	case e.Version == keyspace.V2:
		remedy = "in API version 2, raw keys begin with r, and those of transactions with x"
	}
	return fmt.Sprintf("Key mode mismatched with the request mode, cmd: %s, storage: V2, key: %X; %s", e.Cmd, e.Key, remedy)
}

// ErrorCode implements errcode.Coder.
func (*KeyModeError) ErrorCode() errcode.Code { return errcode.KeyMode }
