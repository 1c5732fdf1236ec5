package dnsprovider

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
)

var nextLinkPattern = regexp.MustCompile(`<([^>]*)>[^<]*;\s*rel="?next\b`)

// getPages returns the items of a JSON list whose pages each name the next in a Link header.
func getPages[T any](ctx context.Context, pageURL, authorization string) (all []T, _ error) {
	for pageURL != "" {
		items, nextURL, err := getPage[T](ctx, pageURL, authorization)
		if err != nil {
			return nil, err
		}
		all = append(all, items...)
		pageURL = nextURL
	}
	return all, nil
}

func getPage[T any](ctx context.Context, pageURL, authorization string) (items []T, nextURL string, _ error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, pageURL, nil)
	if err != nil {
		return nil, "", err
	}
	request.Header.Set("Authorization", authorization)
	request.Header.Set("Accept", "application/json")

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, "", err
	}
	defer response.Body.Close()

	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if err != nil {
		return nil, "", err
	}
	if response.StatusCode != http.StatusOK {
		return nil, "", fmt.Errorf("HTTP %d: %s", response.StatusCode, bytes.TrimSpace(body))
	}
	if err := json.Unmarshal(body, &items); err != nil {
		return nil, "", err
	}

	link := nextLinkPattern.FindStringSubmatch(strings.Join(response.Header.Values("Link"), ","))
	if link == nil {
		return items, "", nil
	}
	// The next request carries the credential too.
	next, err := request.URL.Parse(link[1])
	if err != nil || next.Scheme != request.URL.Scheme || next.Host != request.URL.Host {
		return nil, "", errors.New("the link to the next page leaves the API")
	}
	return items, next.String(), nil
}
