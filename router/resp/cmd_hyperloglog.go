package resp

func hyperLogLogCommands() []command { return nil }
