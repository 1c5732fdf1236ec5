package usercache

// Dir reports false: this system gets no cache.
func Dir(string) (path string, ok bool) { return "", false }
