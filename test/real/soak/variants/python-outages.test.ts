import '../../../tools/all-variants.ts'
import '../../long/languages/python.test.ts'
