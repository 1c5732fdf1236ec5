package proxy

import "strings"

// An image that is built with "COPY . ." has the project's .env and .git, and a server of static files would hand them out.

// hides reports whether an application might take an escaped request path for .env, a variant of it, or .git, at the route's root.
func (r *route) hides(path string) bool {
	mayHaveDotfile := strings.Contains(path, "/.") || strings.Contains(path, "%")
	if r.Dotfiles || !mayHaveDotfile {
		return false
	}

	folded, isAmbiguous := foldSegments(path)
	for segment := range strings.SplitSeq(strings.TrimPrefix(folded, r.foldedPath), "/") {
		if isSecretFile(segment) {
			return true
		}
		if !isAmbiguous { // otherwise any segment may end up as the first
			break
		}
	}
	return false
}

// isSecretFile reports whether a folded segment is .git, .env, or a variant such as .env.local, .env-old or .envrc.
func isSecretFile(name string) bool {
	suffix, isEnv := strings.CutPrefix(name, ".env")
	isOtherWord := suffix != "" && suffix != "rc" && consistsOf(suffix[:1], letters) // such as .envelope
	return name == ".git" || isEnv && !isOtherWord
}
