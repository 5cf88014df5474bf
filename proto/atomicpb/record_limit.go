package atomicpb

// withRecordLimit marks a TxnSource whose lower 32 bits are a number of records.
const withRecordLimit = 1 << 32

// WithRecordLimit returns the TxnSource with which MvccGetByKey reads only the newest n commit records of its
// key. 0 means all.
func WithRecordLimit(n uint32) uint64 { return withRecordLimit | uint64(n) }

// RecordLimit returns the argument of WithRecordLimit, or 0 for any other TxnSource.
func RecordLimit(txnSource uint64) uint32 {
	if txnSource&withRecordLimit == 0 {
		return 0
	}
	return uint32(txnSource)
}
