package commands

import (
	"bytes"
	"maps"
	"slices"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// checkModes returns an error if a request in a cluster with keyspaces names a key that its API version or
// its kind excludes, or a key of a disabled keyspace.
func checkModes(q *Applicant, uses *request.Uses, disabled map[uint32]string) error {
	if !uses.AnyMode {
		if err := checkOwnMode(q, uses, disabled); err != nil {
			return err
		}
	}
	if len(disabled) == 0 || uses.Ends || !q.heedsDisabled() {
		return nil
	}
	for _, list := range [...][][]byte{uses.Keys, uses.Others} {
		for _, key := range list {
			if err := checkEnabled(key, disabled); err != nil {
				return err
			}
		}
	}
	for _, r := range uses.Ranges {
		if err := checkRangeEnabled(r, disabled); err != nil && !uses.OmitsKeyspaces {
			return err
		}
	}
	return nil
}

// checkOwnMode is checkModes for a request whose keys and ranges must have its own mode.
func checkOwnMode(q *Applicant, uses *request.Uses, disabled map[uint32]string) error {
	for _, key := range uses.Keys {
		if err := checkKeyMode(q.Name, q.Mode, q.Version, key, disabled); err != nil {
			return err
		}
	}
	for _, r := range uses.Ranges {
		if q.Version == keyspace.V2 {
			if err := CheckRangeMode(q.Name, q.Mode, r, disabled); err != nil {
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
func CheckRangeMode(cmd string, want keyspace.Mode, r request.KeyRange, disabled map[uint32]string) error {
	if !want.Contains(r.Start, r.End) {
		wrong := r.Start
		if mode, _ := keyspace.ModeOf(wrong); mode == want {
			wrong = r.End
		}
		return keyModeError(cmd, wrong, keyspace.V2)
	}
	return checkRangeEnabled(r, disabled)
}

// checkRangeEnabled returns an error for a range with keys of a disabled keyspace.
func checkRangeEnabled(r request.KeyRange, disabled map[uint32]string) error {
	if len(disabled) == 0 {
		return nil
	}
	for _, id := range slices.Sorted(maps.Keys(disabled)) {
		for _, mode := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
			start, end := keyspace.Prefix(mode, id), keyspace.Prefix(mode, id+1)
			if bytes.Compare(r.Start, end) < 0 && (len(r.End) == 0 || bytes.Compare(start, r.End) < 0) {
				return &request.KeyspaceDisabledError{Name: disabled[id]}
			}
		}
	}
	return nil
}

// checkKeyMode is checkModes for one key of a request whose keys have the mode in API version 2.
func checkKeyMode(cmd string, want keyspace.Mode, version keyspace.Layout, key []byte, disabled map[uint32]string,
) error {
	if mode, ok := keyspace.ModeOf(key); ok != (version == keyspace.V2) || ok && mode != want {
		return keyModeError(cmd, key, version)
	}
	return checkEnabled(key, disabled)
}

// checkEnabled returns an error for a key of a disabled keyspace.
func checkEnabled(key []byte, disabled map[uint32]string) error {
	if len(disabled) == 0 {
		return nil
	}
	if id, ok := keyspace.IDOf(key); ok && disabled[id] != "" {
		return &request.KeyspaceDisabledError{Name: disabled[id]}
	}
	return nil
}

func keyModeError(cmd string, key []byte, version keyspace.Layout) error {
	return &request.KeyModeError{Cmd: cmd, Key: keys.EncodeBytes(nil, key), Version: version}
}
