package move

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/minictl/minictl/cluster/network/rpc"
)

// legacyName is the single rpc name under which hosts of protocol 3 make and serve all calls of a move. The field "op" in the request's
// JSON selects the call.
const legacyName = "stream/volume-move"

// toLegacyRequest rewrites a request for a host of protocol 3.
func toLegacyRequest(req rpc.Request) rpc.Request {
	op := strings.TrimPrefix(req.Name, callPrefix)
	// Insert "op" after the opening brace. The comma is valid because every request has at least one field.
	req.Body = fmt.Appendf(nil, `{"op":%q,%s`, op, req.Body[1:])
	req.Name = legacyName
	return req
}

// legacyHandler dispatches the requests of a host of protocol 3 to the given handlers.
func legacyHandler(handlers rpc.Handlers) rpc.Handler {
	// Any member may call, because each of the handlers checks its own callers.
	stream := rpc.Stream[json.RawMessage]{Name: legacyName, Callers: rpc.Members}

	return stream.Handle(func(ctx context.Context, body json.RawMessage) (io.ReadCloser, error) {
		var req struct{ Op string }
		_ = json.Unmarshal(body, &req) // without an op, no handler is found

		handler, err := handlers.Find(callPrefix + req.Op)
		if err != nil {
			return nil, err
		}
		return handler.Serve(ctx, body)
	})
}
