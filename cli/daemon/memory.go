package daemon

import (
	"math"
	"os"
	"runtime/debug"

	"go.uber.org/zap"
)

// memoryVariable is read by the Go runtime before main begins.
const memoryVariable = "GOMEMLIMIT"

// LimitMemory sets the garbage collector's memory limit in bytes, and logs the limit in force. It is a soft
// limit: near it the collector works harder. GOMEMLIMIT in the environment takes precedence; 0 changes
// nothing.
func LimitMemory(limit uint64, logger *zap.Logger) {
	if text := os.Getenv(memoryVariable); text != "" {
		logger.Info("memory is limited by the environment", zap.String(memoryVariable, text),
			zap.Int64("bytes", debug.SetMemoryLimit(-1)),
			zap.Bool("instead-of-memory-usage-limit", limit != 0))
		return
	}
	if limit == 0 {
		return
	}
	debug.SetMemoryLimit(int64(min(limit, math.MaxInt64)))
	logger.Info("memory is limited by memory-usage-limit", zap.Uint64("bytes", limit))
}
