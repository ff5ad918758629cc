// This file keeps the stored clusters out of the download of Miruvor's module.
module stored
