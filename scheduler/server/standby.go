package server

import (
	"strconv"

	"github.com/pingcap/kvproto/pkg/pdpb"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// publishStandby copies the timestamp at which a standby is read, so that requests for timestamps need not
// wait for the machine.
func (t *term) publishStandby() {
	t.Read(func(m *machine.Term) {
		var header *pdpb.ResponseHeader
		if f := m.Fence(); f.State.Standby() {
			header = &pdpb.ResponseHeader{
				ClusterId: t.clusterID,
				Error:     &pdpb.Error{Type: pdpb.ErrorType_OK, Message: strconv.FormatUint(f.Progress.ReadAt, 10)},
			}
		}
		t.standbyHeader.Store(header)
	})
}

// timestampHeader returns the header of the answer to a request for timestamps (api.StandbyReader).
func (t *term) timestampHeader(req *pdpb.RequestHeader) *pdpb.ResponseHeader {
	if header := t.standbyHeader.Load(); header != nil && req.GetCallerComponent() == api.StandbyReader {
		return header
	}
	return t.header()
}
