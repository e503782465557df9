package nbd

// The numbers of the protocol, as https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md has them. All are big-endian on the wire.
const (
	magicServer  = 0x4e42444d41474943 // "NBDMAGIC"
	magicOption  = 0x49484156454f5054 // "IHAVEOPT"
	magicAnswer  = 0x0003e889045565a9 // to an option
	magicRequest = 0x25609513
	magicReply   = 0x67446698

	flagFixedNewstyle = 1 << 0
	flagNoZeroes      = 1 << 1

	optionExportName = 1
	optionAbort      = 2
	optionList       = 3
	optionInfo       = 6
	optionGo         = 7

	answerAck         = 1
	answerServer      = 2
	answerInfo        = 3
	answerUnsupported = 1<<31 | 1
	answerInvalid     = 1<<31 | 3
	answerUnknown     = 1<<31 | 6
	answerTooBig      = 1<<31 | 9

	infoExport    = 0
	infoBlockSize = 3

	hasFlags     = 1 << 0
	sendFlush    = 1 << 2
	sendFUA      = 1 << 3
	sendTrim     = 1 << 5
	canMultiConn = 1 << 8
	exportFlags  = hasFlags | sendFlush | sendFUA | canMultiConn

	commandRead       = 0
	commandWrite      = 1
	commandDisconnect = 2
	commandFlush      = 3
	commandTrim       = 4
	commandFUA        = 1 << 0 // a flag

	errorIO      = 5
	errorInvalid = 22
	errorNoSpace = 28
)
