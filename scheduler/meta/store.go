package meta

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/shoal-kv/shoal/proto/errtext"
)

const (
	writeBy  = 10 * time.Second
	scanPage = 1000
	// MaxWrite is the maximum number of operations in one Write. A bundle of placement rules is one write, and
	// may have thousands.
	MaxWrite = 10_000
)

// ErrNotLeader means that the write's term has ended. Nothing was written.
var ErrNotLeader = errors.NewNoStackError(errtext.NotLeader)

// Op is one change of the durable data.
type Op struct {
	key    string
	value  []byte
	delete bool
}

// Put sets a key.
func Put(key string, value []byte) Op { return Op{key: key, value: value} }

// Delete removes a key, which may be absent.
func Delete(key string) Op { return Op{key: key, delete: true} }

// LocalReader reads like Member.ReadLocal.
type LocalReader func(ctx context.Context, key string) ([]byte, error)

// ReadLocal returns a value that this member knows, or nil. Another one may already have been written.
func (n *Member) ReadLocal(ctx context.Context, key string) ([]byte, error) {
	return n.readApplied(ctx, n.key(key))
}

// readWhileStarting is ReadLocal for a member that may not have reached its group yet. It takes the cluster
// id from the member's own data, too.
func (n *Member) readWhileStarting(ctx context.Context, key string) ([]byte, error) {
	value, err := n.readApplied(ctx, clusterIDKey)
	if err != nil || value == nil {
		return nil, err
	}
	id, err := parseClusterID(value)
	if err != nil {
		return nil, err
	}
	return n.readApplied(ctx, keyIn(id, key))
}

// readApplied reads a key by its full name. It needs no other member.
func (n *Member) readApplied(ctx context.Context, key string) ([]byte, error) {
	n.database.reading.RLock()
	defer n.database.reading.RUnlock()
	if isClosed(n.database.released) {
		return nil, errClosed
	}
	res, err := n.client.Get(ctx, key, clientv3.WithSerializable())
	if err != nil || len(res.Kvs) == 0 {
		return nil, errors.Annotatef(err, "read %s", key)
	}
	return res.Kvs[0].Value, nil
}

// Store is the cluster's durable data for one term of leadership. Keys are separated by slashes and relative
// to the cluster's root. Its methods are safe for concurrent use; concurrent writes may take effect in any
// order.
type Store struct {
	leadership *Leadership
	sealing
}

// Write makes all of ops durable atomically, if this term still leads. It has no context, so that no caller
// can cancel a write that was sent.
//
// ErrNotLeader means that nothing was written. After any other error the outcome is undetermined. Both end
// the term.
func (s *Store) Write(ops ...Op) error {
	_, err := s.write("", ops)
	return err
}

// WriteIfAbsent is Write on the condition that key does not exist; it returns false, without an error, if the
// key exists.
func (s *Store) WriteIfAbsent(key string, ops ...Op) (bool, error) { return s.write(key, ops) }

func (s *Store) write(absent string, ops []Op) (bool, error) {
	l := s.leadership
	if len(ops) > MaxWrite {
		return false, errors.Errorf("%d operations in one write; at most %d", len(ops), MaxWrite)
	}
	if s.keys != nil && slices.ContainsFunc(ops, func(op Op) bool { return l.node.isSealed(op.key) }) {
		s.writes.RLock()
		defer s.writes.RUnlock()
	}
	then := make([]clientv3.Op, 0, len(ops))
	for _, op := range ops {
		if key, value := s.seal(op.key, op.value); op.delete {
			then = append(then, clientv3.OpDelete(l.node.key(key)))
		} else {
			then = append(then, clientv3.OpPut(l.node.key(key), string(value)))
		}
	}
	return s.commit(absent, then)
}

// commit performs etcd's operations, if this term still leads and the key absent does not exist.
func (s *Store) commit(absent string, then []clientv3.Op) (bool, error) {
	l := s.leadership
	if l.isLost() {
		return false, ErrNotLeader
	}
	leader := l.node.key(leaderKey)
	conditions := []clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(leader), "=", l.revision)}
	if absent != "" {
		conditions = append(conditions, clientv3.Compare(clientv3.CreateRevision(l.node.key(absent)), "=", 0))
	}
	ctx, cancel := context.WithTimeout(l.writes, writeBy)
	defer cancel()
	res, err := l.node.client.Txn(ctx).If(conditions...).Then(then...).Else(clientv3.OpGet(leader)).Commit()
	if err != nil {
		l.lose("a write is undetermined: " + err.Error())
		return false, errors.Annotate(err, "the write to etcd is undetermined")
	}
	if res.Succeeded {
		return true, nil
	}
	if kvs := res.Responses[0].GetResponseRange().Kvs; len(kvs) == 1 && kvs[0].CreateRevision == l.revision {
		return false, nil
	}
	l.lose("the leader key is another's")
	return false, ErrNotLeader
}

// Load reads one key; it returns nil if the key does not exist. Only Scan finds keys below Config.Hidden.
func (s *Store) Load(ctx context.Context, key string) ([]byte, error) {
	res, err := s.leadership.node.client.Get(ctx, s.leadership.node.key(key))
	if err != nil {
		return nil, errors.Annotatef(err, "read %s", key)
	}
	if len(res.Kvs) == 0 {
		return nil, nil
	}
	_, value, err := s.open(key, res.Kvs[0].Value)
	return value, err
}

// Scan calls visit for each key that begins with prefix, in key order, page by page. A prefix that begins
// with a slash is outside of the cluster's root. Keys below Config.Hidden come in any order.
func (s *Store) Scan(ctx context.Context, prefix string, visit func(key string, value []byte) error) error {
	return s.scan(ctx, prefix, func(key string, value []byte, _ int64) (err error) {
		if key, value, err = s.open(key, value); err != nil {
			return err
		}
		return visit(key, value)
	})
}

// scan is Scan for the values as they are stored, with the revisions of their last changes.
func (s *Store) scan(ctx context.Context, prefix string, visit func(key string, value []byte, rev int64) error) error {
	n := s.leadership.node
	root, from := n.key(""), n.key(prefix)
	end := clientv3.GetPrefixRangeEnd(from)
	for {
		res, err := n.client.Get(ctx, from, clientv3.WithRange(end), clientv3.WithLimit(scanPage))
		if err != nil {
			return errors.Annotatef(err, "scan %s", prefix)
		}
		for _, kv := range res.Kvs {
			if err := visit(strings.TrimPrefix(string(kv.Key), root), kv.Value, kv.ModRevision); err != nil {
				return err
			}
		}
		if !res.More {
			return nil
		}
		from = string(res.Kvs[len(res.Kvs)-1].Key) + "\x00"
	}
}
