package server

import (
	"github.com/pingcap/kvproto/pkg/coprocessor"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"

	"github.com/shoal-kv/shoal/kv/txn"
)

// These are short names for the many cases in this file.
type (
	streamRequest  = tikvpb.BatchCommandsRequest_Request
	streamResponse = tikvpb.BatchCommandsResponse_Response
)

const unsupportedText = txn.UnsupportedText

// unsupported answers a command that is not supported. It uses the command's own response type, because
// clients treat any other answer, or none, as a broken stream. If the type has an error field, the field
// contains an error after which clients do not repeat the command.
func unsupported(req *streamRequest) *streamResponse {
	if resp := unsupportedTxn(req); resp != nil {
		return resp
	}
	const text = unsupportedText
	switch req.Cmd.(type) {
	case *tikvpb.BatchCommandsRequest_Request_Import:
		return &streamResponse{Cmd: &tikvpb.BatchCommandsResponse_Response_Import{
			Import: &kvrpcpb.ImportResponse{Error: text},
		}}
	case *tikvpb.BatchCommandsRequest_Request_Coprocessor:
		return &streamResponse{Cmd: &tikvpb.BatchCommandsResponse_Response_Coprocessor{
			Coprocessor: &coprocessor.Response{OtherError: text},
		}}
	case *tikvpb.BatchCommandsRequest_Request_FlashbackToVersion:
		return &streamResponse{Cmd: &tikvpb.BatchCommandsResponse_Response_FlashbackToVersion{
			FlashbackToVersion: &kvrpcpb.FlashbackToVersionResponse{Error: text},
		}}
	case *tikvpb.BatchCommandsRequest_Request_PrepareFlashbackToVersion:
		return &streamResponse{Cmd: &tikvpb.BatchCommandsResponse_Response_PrepareFlashbackToVersion{
			PrepareFlashbackToVersion: &kvrpcpb.PrepareFlashbackToVersionResponse{Error: text},
		}}
	case *tikvpb.BatchCommandsRequest_Request_BroadcastTxnStatus:
		// The command is a hint that may be ignored, and its response has no error field.
		return &streamResponse{Cmd: &tikvpb.BatchCommandsResponse_Response_BroadcastTxnStatus{
			BroadcastTxnStatus: &kvrpcpb.BroadcastTxnStatusResponse{},
		}}
	}
	// This protocol version does not have the command. Clients treat a response without a command as an error;
	// with any type other than the expected one, they would panic.
	return &streamResponse{}
}

// unsupportedTxn answers the transactional commands, whose responses contain key errors. It returns nil for
// any other command.
func unsupportedTxn(req *streamRequest) *streamResponse {
	abort := &kvrpcpb.KeyError{Abort: unsupportedText}
	aborts := []*kvrpcpb.KeyError{abort}
	switch req.Cmd.(type) {
	case *tikvpb.BatchCommandsRequest_Request_GC:
		return &streamResponse{Cmd: &tikvpb.BatchCommandsResponse_Response_GC{GC: &kvrpcpb.GCResponse{Error: abort}}}
	case *tikvpb.BatchCommandsRequest_Request_Flush:
		return &streamResponse{Cmd: &tikvpb.BatchCommandsResponse_Response_Flush{
			Flush: &kvrpcpb.FlushResponse{Errors: aborts},
		}}
	case *tikvpb.BatchCommandsRequest_Request_BufferBatchGet:
		return &streamResponse{Cmd: &tikvpb.BatchCommandsResponse_Response_BufferBatchGet{
			BufferBatchGet: &kvrpcpb.BufferBatchGetResponse{Error: abort},
		}}
	}
	return nil
}
