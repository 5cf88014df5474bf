package server

import (
	"time"

	"github.com/shoal-kv/shoal/kv/request"
)

// Limits are the limits for one request and one stream. Zero fields mean the defaults.
type Limits struct {
	request.Limits
	// MaxStreamRequests limits the requests to one region that the storage handles at the same time for one
	// BatchCommands stream. Further ones are rejected, and clients repeat them. The default is 4096.
	MaxStreamRequests int
	// MaxStreamBytes limits the size of these requests. The default is 64 MiB.
	MaxStreamBytes int
	// CacheSize limits the memory for the locks and newest versions of transactions' keys. 0 means none.
	CacheSize int
	// LocksInMemory limits the memory for pessimistic locks that are not written through raft. 0 means that all
	// are.
	LocksInMemory int
	// DrainTimeout is how long a stream waits for its last answers when the server stops. The default is 5 s.
	DrainTimeout time.Duration
}

func (l Limits) withDefaults() Limits {
	l.Limits = l.Limits.WithDefaults()
	if l.MaxStreamRequests <= 0 {
		l.MaxStreamRequests = 4096
	}
	if l.MaxStreamBytes <= 0 {
		l.MaxStreamBytes = 64 << 20
	}
	if l.DrainTimeout <= 0 {
		l.DrainTimeout = 5 * time.Second
	}
	return l
}
