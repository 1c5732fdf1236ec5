package move

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/minictl/minictl/cluster/network/rpc"
)

// legacyName is where hosts of protocol 3 have all calls of a move. The field "op" of the request says which.
const legacyName = "stream/volume-move"

func toLegacy(r rpc.Request) rpc.Request {
	r.Name, r.Body = legacyName, fmt.Appendf(nil, `{"op":%q,%s`, strings.TrimPrefix(r.Name, prefix), r.Body[1:]) // no request is {}
	return r
}

// serveLegacy passes such a host's requests on to the handlers, which apply their own rules.
func serveLegacy(to rpc.Handlers) rpc.Handler {
	all := rpc.Stream[json.RawMessage]{Name: legacyName, Callers: rpc.Members}

	return all.Handle(func(ctx context.Context, body json.RawMessage) (io.ReadCloser, error) {
		var r struct{ Op string }
		_ = json.Unmarshal(body, &r) // without an op, no handler is found

		h, err := to.Find(prefix + r.Op)
		if err != nil {
			return nil, err
		}
		return h.Serve(ctx, body)
	})
}
