package commands

import (
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// checkModes returns an error if a request in a cluster with keyspaces names a key that its API version or
// its kind excludes, or a key of a disabled or deleted keyspace.
func checkModes(q *Applicant, uses *request.Uses, table *KeyspaceTable) error {
	if !uses.AnyMode {
		if err := checkOwnMode(q, uses, table); err != nil {
			return err
		}
	}
	if table == nil || !q.heedsDisabled() {
		return nil
	}
	if uses.Ends {
		return table.CheckKept(uses.First())
	}
	for _, list := range [...][][]byte{uses.Keys, uses.Others} {
		for _, key := range list {
			if err := table.checkKey(key); err != nil {
				return err
			}
		}
	}
	for _, r := range uses.Ranges {
		if err := table.checkRange(r); err != nil && !uses.OmitsKeyspaces {
			return err
		}
	}
	return nil
}

// checkOwnMode is checkModes for a request whose keys and ranges must have its own mode.
func checkOwnMode(q *Applicant, uses *request.Uses, table *KeyspaceTable) error {
	for _, key := range uses.Keys {
		if err := checkKeyMode(q.Name, q.Mode, q.Version, key, table); err != nil {
			return err
		}
	}
	for _, r := range uses.Ranges {
		if q.Version == keyspace.V2 {
			if err := CheckRangeMode(q.Name, q.Mode, r, table); err != nil {
				return err
			}
		} else if !uses.OmitsKeyspaces && keyspace.Overlaps(r.Start, r.End) {
			return keyModeError(q.Name, r.Start, q.Version)
		}
	}
	return nil
}

// heedsDisabled reports whether a disabled keyspace rejects the request even where the mode of its keys does
// not matter. Gc, backups and an administrator's tools use version 1, and must reach all keyspaces.
func (q *Applicant) heedsDisabled() bool {
	return q.Version == keyspace.V2 || q.Rights != nil && q.Rights.Enforced()
}

// CheckRangeMode is checkModes for one range of a request of API version 2.
func CheckRangeMode(cmd string, want keyspace.Mode, r request.KeyRange, table *KeyspaceTable) error {
	if !want.Contains(r.Start, r.End) {
		wrong := r.Start
		if mode, _ := keyspace.ModeOf(wrong); mode == want {
			if len(r.End) == 0 {
				return &request.KeyModeError{Cmd: cmd, Key: keys.EncodeBytes(nil, r.Start), Version: keyspace.V2, Endless: true}
			}
			wrong = r.End
		}
		return keyModeError(cmd, wrong, keyspace.V2)
	}
	return table.checkRange(r)
}

// checkKeyMode is checkModes for one key of a request whose keys have the mode in API version 2.
func checkKeyMode(cmd string, want keyspace.Mode, version keyspace.Layout, key []byte, table *KeyspaceTable,
) error {
	if mode, ok := keyspace.ModeOf(key); ok != (version == keyspace.V2) || ok && mode != want {
		return keyModeError(cmd, key, version)
	}
	return table.checkKey(key)
}

func keyModeError(cmd string, key []byte, version keyspace.Layout) error {
	return &request.KeyModeError{Cmd: cmd, Key: keys.EncodeBytes(nil, key), Version: version}
}
