package rpc

import (
	"context"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// coresHeader has the number of cores on which a server runs goroutines.
const coresHeader = "shoal-cores"

// AnnounceCores adds a server's cores to the header of a call. It must precede the first answer.
func AnnounceCores(ctx context.Context, cores int) {
	_ = grpc.SetHeader(ctx, metadata.Pairs(coresHeader, strconv.Itoa(cores))) // a client works without it
}

// CoresOf returns the cores of the server that has answered on a stream, or 0 if it has announced none.
func CoresOf(stream grpc.ClientStream) int {
	header, _ := stream.Header() // after an error it is empty
	for _, value := range header.Get(coresHeader) {
		if cores, err := strconv.Atoi(value); err == nil {
			return cores
		}
	}
	return 0
}
