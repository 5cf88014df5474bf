// Package usage (internal) records who uses a store: which clients read and write how much, and with which
// keys. An administrator finds the cause of a cluster's load with it.
//
// Requests must not pay for this. So each client's stream has a Meter, which only adds numbers. Now and then
// it passes their sum, with the key of one request, to the store's Recorder. The Recorder has a table of
// clients and the latest keys, both limited. The Report of a store contains totals since its start, so the
// difference between two reports is the usage of the time between them.
package usage

import "time"

// Path is the path at which a store's status server serves its Report.
const Path = "/usage"

// NoKeyspace is the keyspace of keys that belong to none, as in PD.
const NoKeyspace = uint32(0xFFFFFFFF)

// Amount is the work for a number of requests.
type Amount struct {
	// Reads and Writes are numbers of requests, each for one key or for many.
	Reads  uint64 `json:"reads"`
	Writes uint64 `json:"writes"`
	// ReadBytes is the size of the answers to reads, and WrittenBytes that of the received writes.
	ReadBytes    uint64 `json:"read_bytes"`
	WrittenBytes uint64 `json:"written_bytes"`
	// ReadTime is the time for which the store has read, without the time in queues.
	ReadTime time.Duration `json:"read_nanoseconds"`
}

// Add adds the work for other requests.
func (a *Amount) Add(b Amount) {
	a.Reads += b.Reads
	a.Writes += b.Writes
	a.ReadBytes += b.ReadBytes
	a.WrittenBytes += b.WrittenBytes
	a.ReadTime += b.ReadTime
}

// Without returns what remains of an amount after a part of it. The part may have been counted a moment
// later, so no field falls below 0.
func (a Amount) Without(part Amount) Amount {
	return Amount{
		Reads: a.Reads - min(a.Reads, part.Reads), ReadBytes: a.ReadBytes - min(a.ReadBytes, part.ReadBytes),
		Writes: a.Writes - min(a.Writes, part.Writes), WrittenBytes: a.WrittenBytes - min(a.WrittenBytes, part.WrittenBytes),
		ReadTime: a.ReadTime - min(a.ReadTime, part.ReadTime),
	}
}

// Since returns the difference between two totals. If the total is lower than before, the store has begun to
// count again.
func (a Amount) Since(before Amount) Amount {
	if a.Reads < before.Reads || a.Writes < before.Writes || a.ReadTime < before.ReadTime ||
		a.ReadBytes < before.ReadBytes || a.WrittenBytes < before.WrittenBytes {
		return a
	}
	return a.Without(before)
}

// The processor time of all stores together for a request and for each of its bytes, beside ReadTime. These
// are rounded results of `make measure NAME=growth` with 256 clients and three replicas.
const (
	perRead         = 5 * time.Microsecond
	perWrite        = 25 * time.Microsecond
	perKiBOfReads   = 10 * time.Microsecond
	perKiBOfWrites  = 50 * time.Microsecond
	bytesInKibibyte = 1 << 10
)

// Load estimates the processor time for the requests. It makes reads and writes comparable: the replicas of
// a region perform many clients' writes together, so the time for one client's writes cannot be measured.
func (a Amount) Load() time.Duration {
	return a.ReadTime + time.Duration(a.Reads)*perRead + time.Duration(a.Writes)*perWrite +
		time.Duration(a.ReadBytes)*perKiBOfReads/bytesInKibibyte +
		time.Duration(a.WrittenBytes)*perKiBOfWrites/bytesInKibibyte
}

// Client is the sender of requests for the keys of one keyspace.
type Client struct {
	// Certificate is the common name in the client's certificate. A client without one has an Address, without
	// the port. The client that stands for all that are not in the store's table has neither.
	Certificate string `json:"certificate,omitempty"`
	Address     string `json:"address,omitempty"`
	// Keyspace is the ID of a keyspace, or NoKeyspace.
	Keyspace uint32 `json:"keyspace"`
}

// Total is what a client has used.
type Total struct {
	Client
	Amount
}

// Sample is a part of the latest usage, with the key of one of its requests.
type Sample struct {
	// Seconds is the time of the sample, as in Report.
	Seconds  float64 `json:"seconds"`
	Keyspace uint32  `json:"keyspace"`
	// Key is the beginning of the key, without the prefix of API version 2.
	Key []byte `json:"key"`
	Amount
}

// Report is what a store reports.
type Report struct {
	// Seconds is the time since the store began to count.
	Seconds float64 `json:"seconds"`
	Clients []Total `json:"clients"`
	// Samples are the latest ones, the oldest first.
	Samples []Sample `json:"samples"`
	// Tags are the busiest tags of transactions.
	Tags []TagTotal `json:"tags,omitempty"`
}
