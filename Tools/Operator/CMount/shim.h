#include <libmount/libmount.h>
#include <sys/sysmacros.h>
