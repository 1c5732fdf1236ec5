package survey

import "github.com/minictl/minictl/cluster/authz"

// Policy says who may open which of Streams.
func Policy() authz.Policy {
	calls := map[string]authz.Callers{}
	for _, name := range []string{streamWatch, streamSurvey, streamFound, streamContainer, streamAttempt, streamConnect, streamPassed} {
		calls[authz.Stream(name)] = authz.Managers
	}
	return authz.Policy{Calls: calls}
}
