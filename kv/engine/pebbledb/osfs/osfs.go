// Package osfs (internal) is the operating system's file system, on which reads that wait for the disk cannot
// stop the rest of the process.
//
// A thread in a system call keeps its processor, which is Go's permission to run goroutines. The runtime
// takes it away only if it finds the thread in the same call twice. Once it has found no such thread for a
// while, it looks only every 10 ms, and a read of a disk is over by then. So it goes on finding none,
// although each processor waits for a read. The disk then has no more reads than the process has cores, and
// raft waits behind them.
//
// A thread can give its processor away before the call, but that costs more than a read from the kernel's
// cache. Therefore reads may hold half of the processors, and each further one gives its own away. Reads from
// the kernel's cache are so short that they seldom reach this number.
package osfs
