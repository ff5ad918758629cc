package resp

func streamCommands() []command { return nil }
