package backends

var Served = served
