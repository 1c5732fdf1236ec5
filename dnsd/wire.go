package dnsd

// Sizes in a packed message, in bytes (RFC 1035 section 4.1, RFC 6891 section 6.1.2).
const (
	headerLen    = 12
	maxLabel     = 63
	maxNameLen   = 255
	typeClassLen = 4  // the type and class that follow a question's name
	optLen       = 11 // an OPT record without options
)

// Offsets in the header, which starts with the ID. The ID and the record counts have two bytes each.
const (
	highFlagsAt       = 2
	lowFlagsAt        = 3
	questionCountAt   = 4
	answerCountAt     = 6
	authorityCountAt  = 8
	additionalCountAt = 10
)

// Bits of the byte at highFlagsAt.
const (
	flagResponse         = 0x80
	opcodeMask           = 0x78
	flagRecursionDesired = 0x01
)

// Bits of the byte at lowFlagsAt.
const (
	flagRecursionAvailable = 0x80
	flagCheckingDisabled   = 0x10
	rcodeMask              = 0x0f
)

// Offsets in EDNS0's OPT record, which starts with the root name: one zero byte.
const (
	optTypeAt    = 1
	optUDPSizeAt = 3
	optVersionAt = 6
	optFlagsAt   = 7
	optDataLenAt = 9
)

// flagDNSSECOK is the DO bit of the byte at optFlagsAt.
const flagDNSSECOK = 0x80
