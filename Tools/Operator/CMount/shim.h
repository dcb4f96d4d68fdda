#include <libmount/libmount.h>
#include <sys/sysmacros.h>

#include "calls.h"
