package server

import (
	"context"
	"strings"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/server/service"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// This file describes the server and its requests to commands.Gate, which admits them.

func (s *Server) newGate() commands.Gate {
	return commands.Gate{
		Retired: s.retired, Overloaded: s.overloaded, Judge: s.access.judge, Data: s.checkData, Keyspaces: s.hasKeyspaces,
		Limits: &s.rules.Limits, Restrictions: s.deps.Restrictions,
	}
}

// applicant describes a request of a method, without its keys and its sender.
func applicant(of method, version keyspace.Layout) commands.Applicant {
	m := &methods[of]
	q := commands.Applicant{Name: strings.TrimPrefix(m.name, "kv_"), Version: version, Mode: keyspace.Raw, Writes: m.writes}
	if m.data == txnData {
		q.Mode = keyspace.Txn
	}
	return q
}

// applicant describes the request, without its sender.
func (r *received) applicant() commands.Applicant {
	q := applicant(r.of, r.req.GetContext().GetApiVersion())
	q.Uses, q.Source = r.task.Uses, r.req.GetContext().GetRequestSource()
	if r.kind() == kvValidate {
		q.Writes = false
	}
	return q
}

// prepare creates the request's task. The task is rejected with the given reason, if there is one, or if the
// request is not admitted. alone is set unless the request is a command of a stream.
func (s *Server) prepare(ctx context.Context, r *received, refusal error, alone bool) {
	t := s.newTask(r)
	if r.admitted = (commands.Admission{}); refusal != nil || t.Refused() {
		t.Refuse(refusal)
		return
	}
	q := r.applicant()
	q.Claims, q.Alone, q.Present = t.Latched() || t.Blind(), alone, t.Present()
	q.Leader, q.Misdirected = t.Target.RegionID, !s.meant(t.Target.StoreID)
	if rules := s.access.rules(); rules != nil {
		q.Rights = s.access.rightsFor(rules, s.access.Security.CallerOf(ctx), !r.mayBeOfMember() && !q.Misdirected)
	}
	admitted, err := s.gate.Admit(ctx, &q)
	if err == nil && (r.of == rawDeleteRange || r.of == kvDeleteRange) {
		err = s.access.recordRangeDeletion(ctx, r)
	}
	if err != nil {
		t.Refuse(err)
		return
	}
	t.Client.Rights = q.Rights
	s.contention.writers.note(r)
	if r.admitted = admitted; admitted.NeedsRegion {
		later := q // only this copy is on the heap
		t.CheckRegion = func(region *metapb.Region) error { return s.gate.CheckRegion(&later, region) }
	}
}

// admitPoint admits a point command. reads is commands.Admission.Reads.
func (st *stream) admitPoint(from *callerBatch, c *frame) (reads *commands.Bucket, err error) {
	s, q := st.server, applicant(c.method, from.rules.Layout)
	q.Key, q.Point, q.Claims, q.Leader, q.Misdirected = c.key, true, q.Writes, from.at.RegionID, !s.meant(from.at.StoreID)
	if rules := s.access.rules(); rules != nil {
		q.Rights = s.access.rightsFor(rules, st.caller, true)
	}
	if c.method == rawPut {
		q.Uses.Adds = len(c.key) + len(c.value)
	}
	admitted, err := s.gate.Admit(st.ctx, &q)
	if err == nil && from.client.Rights != q.Rights { // calls in progress keep the earlier caller
		changed := *from.caller
		changed.client.Rights, from.caller = q.Rights, &changed
	}
	return admitted.Reads, err
}

// checkAgain checks the keys of tasks before their writes. They may have waited, for example for a lock,
// since before the cluster reserved the keys of keyspaces, or changed its fence.
func (s *Server) checkAgain(tasks []*request.Task) error {
	fenced := s.deps.Restrictions.Fence() != nil
	for _, t := range tasks {
		r := t.Owner.(*received)
		if !r.admitted.Unreserved && !fenced {
			continue
		}
		q := r.applicant()
		if r.admitted.Unreserved && s.gate.CheckModes(&q) != nil {
			return service.ErrReserved
		}
		if _, err := s.gate.CheckFence(&q); err != nil {
			return errFenceChanged
		}
	}
	return nil
}
