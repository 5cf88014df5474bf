package machine

import (
	"bufio"
	"container/list"
	"encoding/binary"
	"io"

	"github.com/pingcap/errors"
)

// sessions has the last command of each registered client, so that a command which is sent again returns its
// first result and is not applied twice. They are part of the replicated state.
//
// A client must register: otherwise a client that was forgotten would look like a new one, and its repeated
// command would be applied again.
type sessions struct {
	all map[uint64]*list.Element
	// used has the clients in the order of their last commands, and the least recent one first.
	used *list.List
}

// session is a client with its last command.
type session struct {
	client, seq uint64
	// index is the number of the command, and data its result. index is 0 if the result is not known, because a
	// DurableMachine had the command before the host started.
	index uint64
	data  []byte
}

func newSessions() *sessions { return &sessions{make(map[uint64]*list.Element), list.New()} }

// register adds a client, and forgets the least recent ones beyond the limit.
func (s *sessions) register(client, limit uint64) {
	if s.all[client] == nil {
		s.all[client] = s.used.PushBack(&session{client: client})
	}
	for uint64(s.used.Len()) > max(limit, 1) {
		first := s.used.Front()
		delete(s.all, first.Value.(*session).client)
		s.used.Remove(first)
	}
}

// of returns a client's session, and makes it the most recent one. It returns nil if the client is not
// registered, or was forgotten.
func (s *sessions) of(client uint64) *session {
	e := s.all[client]
	if e == nil {
		return nil
	}
	s.used.MoveToBack(e)
	return e.Value.(*session)
}

// frozen returns a copy for a snapshot. Results never change, so they are shared.
func (s *sessions) frozen() []session {
	all := make([]session, 0, s.used.Len())
	for e := s.used.Front(); e != nil; e = e.Next() {
		all = append(all, *e.Value.(*session))
	}
	return all
}

// writeSessions writes sessions before the user's part of a snapshot.
func writeSessions(w io.Writer, all []session) error {
	buf := words(uint64(len(all)))
	for i := range all {
		s := &all[i]
		buf = append(appendWords(buf, s.client, s.seq, s.index, uint64(len(s.data))), s.data...)
		if len(buf) >= PartSize || i == len(all)-1 {
			if _, err := w.Write(buf); err != nil {
				return err
			}
			buf = buf[:0]
		}
	}
	if len(all) == 0 {
		_, err := w.Write(buf)
		return err
	}
	return nil
}

// readSessions reads what writeSessions has written, and leaves the rest in r.
func readSessions(r *bufio.Reader) (*sessions, error) {
	var word [wordSize]byte
	next := func() (uint64, error) {
		_, err := io.ReadFull(r, word[:])
		return binary.BigEndian.Uint64(word[:]), err
	}
	s := newSessions()
	n, err := next()
	for ; n > 0 && err == nil; n-- {
		one, size := new(session), uint64(0)
		for _, field := range []*uint64{&one.client, &one.seq, &one.index, &size} {
			if *field, err = next(); err != nil {
				return nil, err
			}
		}
		if size > maxResult {
			return nil, errors.Errorf("the result of a client's command has %d bytes", size)
		}
		data, err := io.ReadAll(io.LimitReader(r, int64(size)))
		if err != nil || uint64(len(data)) < size {
			return nil, errors.Errorf("the result of a client's command is incomplete (%v)", err)
		}
		one.data = data
		s.all[one.client] = s.used.PushBack(one)
	}
	return s, err
}

// maxResult is larger than any result.
const maxResult = 1 << 30
