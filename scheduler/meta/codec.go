package meta

import (
	stderrors "errors"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/mem"

	"github.com/shoal-kv/shoal/rpc"
)

// clientCodec replaces etcd's codec, which decodes any number of fields. It counts the same metrics.
type clientCodec struct {
	rpc.Codec
	sent, received prometheus.Counter
}

func newClientCodec() clientCodec {
	return clientCodec{
		Codec:    rpc.Codec{LimitFields: true},
		sent:     etcdCounter("client_grpc_sent_bytes_total", "The total number of bytes sent to grpc clients."),
		received: etcdCounter("client_grpc_received_bytes_total", "The total number of bytes received from grpc clients."),
	}
}

// etcdCounter returns a counter that etcd has registered. The registry finds it by its name and help.
func etcdCounter(name, help string) prometheus.Counter {
	c := prometheus.NewCounter(prometheus.CounterOpts{Namespace: "etcd", Subsystem: "network", Name: name, Help: help})
	var known prometheus.AlreadyRegisteredError
	if stderrors.As(prometheus.Register(c), &known) {
		return known.ExistingCollector.(prometheus.Counter)
	}
	return c
}

// Marshal implements encoding.CodecV2.
func (c clientCodec) Marshal(v any) (mem.BufferSlice, error) {
	data, err := c.Codec.Marshal(v)
	c.sent.Add(float64(data.Len()))
	return data, err
}

// Unmarshal implements encoding.CodecV2.
func (c clientCodec) Unmarshal(data mem.BufferSlice, v any) error {
	c.received.Add(float64(data.Len()))
	return c.Codec.Unmarshal(data, v)
}
