// build.sh puts this header before each C++ file of the dependencies.
//
// The two copies of BoringSSL have over 500 small files, and compiling one consists mostly of
// parsing the library's headers. With -fmodules, Clang parses them once and imports the result here.
#if __has_include(<CNIOBoringSSL.h>)
#include <CNIOBoringSSL.h>
#elif __has_include(<CCryptoBoringSSL.h>)
#include <CCryptoBoringSSL.h>
#endif
