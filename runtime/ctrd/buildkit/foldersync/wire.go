package foldersync

import (
	"bytes"
	"io/fs"
	"slices"

	"github.com/moby/buildkit/session"
	"github.com/moby/buildkit/session/filesync"
	"github.com/tonistiigi/fsutil/types"
	"google.golang.org/grpc"
)

const (
	serviceName = "minictl.Folders"
	methodName  = "Sync"

	chunkSize   = 256 << 10  // of a file's content
	messageSize = 1<<20 - 16 // with its header, it fits the largest of gRPC's pooled buffers
)

// IsOffered reports whether a build's client speaks this protocol.
func IsOffered(client session.Caller) bool {
	return client.Supports(session.MethodURL(serviceName, methodName))
}

func streamDesc(handler grpc.StreamHandler) grpc.StreamDesc {
	return grpc.StreamDesc{StreamName: methodName, Handler: handler, ServerStreams: true, ClientStreams: true}
}

type request struct {
	Folder string
	Filter Filter
	Have   []Fingerprint
}

type summary struct {
	Outdated []Fingerprint // of request.Have
	HasNew   bool
}

type entry struct {
	Stat        *types.Stat // with slashes
	Fingerprint Fingerprint
}

// hasContent reports whether chunks follow a file's entry.
func hasContent(stat *types.Stat) bool {
	return fs.FileMode(stat.Mode).IsRegular() && stat.Linkname == ""
}

// byteStream reads and writes the bytes in a gRPC stream's messages.
type byteStream struct {
	messages filesync.Stream
	unread   bytes.Reader
	received func(bytes int) // may be nil
}

// Read implements io.Reader.
func (s *byteStream) Read(p []byte) (int, error) {
	for s.unread.Len() == 0 {
		var message filesync.BytesMessage
		if err := s.messages.RecvMsg(&message); err != nil {
			return 0, err
		}
		s.unread.Reset(message.Data)
		if s.received != nil {
			s.received(len(message.Data))
		}
	}
	return s.unread.Read(p)
}

// Write implements io.Writer.
func (s *byteStream) Write(p []byte) (int, error) {
	for part := range slices.Chunk(p, messageSize) {
		if err := s.messages.SendMsg(&filesync.BytesMessage{Data: part}); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}
