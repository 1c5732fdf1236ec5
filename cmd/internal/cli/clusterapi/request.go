package clusterapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
)

// noName is the name argument for an endpoint whose path has no wildcard.
const noName = ""

// call sends req to an endpoint, and returns the decoded response. name replaces the wildcard in the endpoint's path.
func call[Req, Resp any](ctx context.Context, c *Client, e api.Endpoint[Req, Resp], name string, req Req) (Resp, error) {
	return callWithUpload(ctx, c, e, name, req, nil)
}

// callNoResult is call for an endpoint whose response has no body.
func callNoResult[Req any](ctx context.Context, c *Client, e api.Endpoint[Req, api.None], name string, req Req) error {
	_, err := call(ctx, c, e, name, req)
	return err
}

// callWithUpload is call with a stream of bytes as the request's body.
func callWithUpload[Req, Resp any](
	ctx context.Context, c *Client, e api.Endpoint[Req, Resp], name string, req Req, upload io.Reader,
) (Resp, error) {
	var result Resp
	request, err := newRequest(ctx, e.Method, expandPath(e.Path, name), e.Query, req, upload)
	if err != nil {
		return result, err
	}
	response, err := c.send(request)
	if err != nil {
		return result, err
	}
	defer response.Body.Close()

	if api.IsNone[Resp]() {
		return result, nil
	}
	err = decodeResponse(response.Body, request.URL.Path, &result)
	_, _ = io.Copy(io.Discard, response.Body) // a connection is reused only if its response was read to the end
	return result, err
}

// openStream sends req to an endpoint, and returns the body of the response. The caller must close the body.
func openStream[Req any](ctx context.Context, c *Client, e api.StreamEndpoint[Req], name string, req Req) (io.ReadCloser, error) {
	body, _, err := openStreamWithHeader(ctx, c, e, name, req)
	return body, err
}

// openStreamWithHeader is openStream, and also returns the header of the response.
func openStreamWithHeader[Req any](
	ctx context.Context, c *Client, e api.StreamEndpoint[Req], name string, req Req,
) (io.ReadCloser, http.Header, error) {
	request, err := newRequest(ctx, e.Method, expandPath(e.Path, name), e.Query, req, nil)
	if err != nil {
		return nil, nil, err
	}
	response, err := c.send(request)
	if err != nil {
		return nil, nil, err
	}
	return response.Body, response.Header, nil
}

// expandPath replaces the wildcard of pattern, such as {id}, with name.
func expandPath(pattern, name string) string {
	prefix, rest, hasWildcard := strings.Cut(pattern, "{")
	if !hasWildcard {
		return pattern
	}
	_, suffix, _ := strings.Cut(rest, "}")

	name = strings.Trim(name, "/") // a shell completes a stack's name as its folder, "shop/"

	// The server splits the path after unescaping it, so a slash in the name would select another route.
	return prefix + strings.ReplaceAll(name, "/", "%2F") + suffix
}

// newRequest encodes req in the query if the endpoint declares one, and otherwise as a JSON body. upload may be nil.
func newRequest[Req any](
	ctx context.Context, method, path string, query func(*Req) []api.Param, req Req, upload io.Reader,
) (*http.Request, error) {
	// The path has no version prefix, because Docker's API versions do not apply to minictl's own routes.
	target := url.URL{Scheme: "http", Host: client.DummyHost, Path: path}
	body := upload
	switch {
	case query != nil:
		target.RawQuery = api.EncodeQuery(query(&req)).Encode()
	case !api.IsNone[Req]():
		encoded, err := json.Marshal(req)
		if err != nil {
			return nil, fmt.Errorf("encode %s: %w", path, err)
		}
		body = bytes.NewReader(encoded)
	}

	request, err := http.NewRequestWithContext(ctx, method, target.String(), body)
	if err != nil {
		return nil, err
	}
	if body != nil {
		request.Header.Set("Content-Type", "application/json")
	}
	return request, nil
}

// send makes one request, and turns a status of 400 or above into an error.
func (c *Client) send(request *http.Request) (*http.Response, error) {
	requester.AddHeaders(request)
	guard := c.guardFor(request.Context())
	if err := guard.Admit(request, c.dialer.Dialer()); err != nil {
		return nil, err
	}

	response, err := c.http.Do(request)
	if err != nil {
		return nil, unwrapURL(err)
	}
	guard.Observe(response)
	if response.StatusCode >= http.StatusBadRequest {
		defer response.Body.Close()
		return nil, responseError(response)
	}
	return response, nil
}

func decodeResponse[Resp any](body io.Reader, path string, result *Resp) error {
	if err := json.NewDecoder(body).Decode(result); err != nil {
		return fmt.Errorf("read the daemon's answer to %s: %w", path, err)
	}
	return nil
}
